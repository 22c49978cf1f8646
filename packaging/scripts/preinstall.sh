#!/bin/sh
# Runs before the package is unpacked. dpkg passes the action, rpm the number of installed versions.
set -e

# dpkg and rpm overwrite a file that no package owns.
weave=@bindir@/weave
unit=${weave%/bin/weave}/lib/systemd/system/weave.service
case "$1" in
  install | 1)
    if [ -s "$unit" ] && ! grep -qF -e --foreground "$unit"; then
      echo "$unit runs another program, probably Weave Net: move it to /etc/systemd/system" >&2
      exit 1
    fi
    ;;
  upgrade | 2) # postinstall.sh would restart the daemon
    if timeout 5 "$weave" report -f '{{.Version}}' 2>/dev/null | grep -q '^0\.[1-5]\.'; then
      echo "the running daemon is older than 0.6.0: upgrade through 0.6.0, or run 'weave stop', reboot, and install again" >&2
      exit 1
    fi
    ;;
esac

# texlive-binaries has a program and a manual page that are also named weave. The diversions move them to weave.texlive, whichever
# package is installed first. postremove.sh moves them back. rpm has no diversions.
case "$1" in
  install | upgrade) ;;
  *) exit 0 ;;
esac
dpkg-divert --quiet --package weave --add --rename --divert /usr/bin/weave.texlive /usr/bin/weave
dpkg-divert --quiet --package weave --add --rename --divert /usr/share/man/man1/weave.texlive.1.gz /usr/share/man/man1/weave.1.gz
