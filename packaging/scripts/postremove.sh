#!/bin/sh
# Runs after the program has been removed. dpkg passes "purge" if configuration and state must go too.
set -e
rm -f /run/weave.removed
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
fi

# undivert ends the diversions of preinstall.sh.
undivert() { # --rename or --no-rename
  dpkg-divert --quiet --package weave --remove "$1" --divert /usr/bin/weave.texlive /usr/bin/weave
  dpkg-divert --quiet --package weave --remove "$1" --divert /usr/share/man/man1/weave.texlive.1.gz /usr/share/man/man1/weave.1.gz
}
if [ "${DPKG_MAINTSCRIPT_PACKAGE:-}" = weave ]; then
  case "$1" in
    remove | abort-install | disappear) undivert --rename ;;
    upgrade | abort-upgrade) # $2 is the version that stays. Those before 0.4.0 would never end the diversions, so they keep only needed ones.
      if dpkg --compare-versions "$2" lt 0.4.0 && [ ! -e /usr/bin/weave.texlive ]; then
        undivert --no-rename
      fi
      # Before 0.5.0 weave.conf was a conffile, and dpkg asks about a copy that it did not install.
      if dpkg --compare-versions "$2" lt 0.5.0 && [ "$1" = upgrade ] && cmp -s /usr/share/weave/weave.conf /etc/weave/weave.conf; then
        rm /etc/weave/weave.conf
      fi
      ;;
  esac
fi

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
