#!/bin/sh
# Runs before dpkg unpacks the package. rpm has no diversions, so only the .deb has this script.
#
# texlive-binaries has a program and a manual page that are also named weave. The diversions move them to weave.texlive, whichever
# package is installed first. postremove.sh moves them back.
set -e
case "$1" in
  install | upgrade) ;;
  *) exit 0 ;;
esac
dpkg-divert --quiet --package weave --add --rename --divert /usr/bin/weave.texlive /usr/bin/weave
dpkg-divert --quiet --package weave --add --rename --divert /usr/share/man/man1/weave.texlive.1.gz /usr/share/man/man1/weave.1.gz
