#!/bin/sh
# Runs after the program has been removed. dpkg passes "purge" if configuration and state must go too.
set -e
rm -f /run/weave.removed
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
fi

# End the diversions of preinstall.sh.
case "${DPKG_MAINTSCRIPT_PACKAGE:-},$1" in
  weave,remove | weave,abort-install | weave,disappear)
    dpkg-divert --quiet --package weave --remove --rename --divert /usr/bin/weave.texlive /usr/bin/weave
    dpkg-divert --quiet --package weave --remove --rename --divert /usr/share/man/man1/weave.texlive.1.gz /usr/share/man/man1/weave.1.gz
    ;;
esac

case "$1" in
  remove | purge | 0) ;;
  *) exit 0 ;;
esac
active=/etc/apparmor.d/weave # by postinstall.sh
if grep -qs '^# written by weave' $active; then
  if aa-enabled --quiet 2>/dev/null; then
    apparmor_parser --remove $active || true
  fi
  rm -f $active
fi
[ "$1" = purge ] || exit 0
state=/var/lib/weave
if [ -x $state/program-for-purge ]; then
  # The reset may leave a helper for Docker, which ps must list as weave.
  program=$state/weave
  ln -f $state/program-for-purge $program || program=$state/program-for-purge
  if $program reset --force </dev/null && [ -s $state/name-for-purge ]; then # it would ask on a terminal
    echo "The network keeps this host's addresses for it. To free them, type on one other host: weave remove $(cat $state/name-for-purge)"
  fi
fi
if grep -qs '^# written by weave' /etc/NetworkManager/dnsmasq.d/weave.conf; then
  rm -f /etc/NetworkManager/dnsmasq.d/weave.conf
fi
rm -f $state/weave $state/program-for-purge $state/name-for-purge $state/docker.json "$state"/policy-before-join-*.txt /etc/weave/weave.conf
enabled=/etc/systemd/system/multi-user.target.wants/weave.service # it may lead to Weave Net's unit
if [ ! -e $enabled ] || grep -qF "ExecStart=@bindir@/weave launch --foreground" $enabled; then
  rm -f $enabled
fi
rm -f /run/weave/cut-off.json
rmdir $state /run/weave /etc/weave 2>/dev/null || true # remaining files are not the package's: container data or a password
