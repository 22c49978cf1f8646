#!/bin/sh
# Runs after an installation or upgrade, and after a rollback by dpkg. dpkg passes the action, rpm the number of installed versions.
set -e
case "$1" in
  configure | 1 | 2) action=try-restart ;;
  abort-remove | abort-deconfigure | abort-upgrade) action=start ;;
  *) exit 0 ;;
esac
weave=@bindir@/weave
invoke=$(command -v deb-systemd-invoke) || invoke=systemctl # the first obeys policy-rc.d
removed=$(cat /run/weave.removed 2>/dev/null) || removed=   # by preremove.sh
rm -f /run/weave.removed /var/lib/weave/program-for-purge /var/lib/weave/name-for-purge

# weave.conf is no conffile of the .deb: whenever its comments changed, dpkg would stop the upgrade to ask about an edited copy.
[ -e /etc/weave/weave.conf ] || install -Dm 600 "${weave%/bin/weave}/share/weave/weave.conf" /etc/weave/weave.conf

# Ubuntu lets only programs with an AppArmor profile use user namespaces. Parsers before AppArmor 4 reject the profile and would fail at
# every boot, so it is activated only if the parser accepts it. A file without the mark is the administrator's.
profile=${weave%/bin/weave}/share/weave/apparmor-profile
active=/etc/apparmor.d/weave
mark='# written by weave; removed with it'
if [ -d /etc/apparmor.d ] && { [ ! -e $active ] || grep -qxF "$mark" $active; } &&
  apparmor_parser --skip-kernel-load --skip-cache "$profile" >/dev/null 2>&1; then
  { echo "$mark" && cat "$profile"; } >$active
  if aa-enabled --quiet 2>/dev/null; then
    apparmor_parser --replace --skip-cache $active || echo "AppArmor has not loaded $active: users may lack user namespaces, see 'weave check'" >&2
  fi
fi

if [ $action = start ]; then
  case $removed in
    *podman-all*) "$weave" setup-podman --all >/dev/null || true ;;
    *podman*) "$weave" setup-podman >/dev/null || true ;;
  esac
  if "$weave" status >/dev/null 2>&1; then
    exit 0
  fi
  case $removed in
    *marked*) # the unit continues that launch
      : >/var/lib/weave/weave.boot
      removed="$removed unit"
      [ -d /run/systemd/system ] || echo "weave is stopped now: weave launch --resume" >&2
      ;;
    *by-hand*)
      echo "weave was launched by hand and is stopped now: weave launch --resume" >&2
      exit 0
      ;;
  esac
fi

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true

# deb-systemd-invoke starts only enabled units, so policy-rc.d is asked directly for the others.
allowed() { [ ! -x /usr/sbin/policy-rc.d ] || /usr/sbin/policy-rc.d "$1" restart; }
if systemctl is-active --quiet docker.service && allowed weave-docker; then
  systemctl restart weave-docker.service || true
fi

# own_unit reports whether weave.service runs this program. Weave Net's users have a unit of that name, which hides the package's.
own_unit() { [ -d /run/systemd/system ] && systemctl cat weave.service 2>/dev/null | grep -F "$weave " | grep -q '^ExecStart=.* --foreground'; }
if ! own_unit; then
  if systemctl cat weave.service 2>/dev/null | grep -q '^ExecStart=.* launch --foreground'; then
    echo "weave.service runs another copy of weave, which is not upgraded: remove the program that 'systemctl cat weave' names, then run '$weave restart'" >&2
    exit 0
  fi
  echo "weave.service is masked or runs another program, and is left alone: see systemctl cat weave. If that is Weave Net, 'weave migrate' replaces it" >&2
  exit 0
fi
case $action,$removed in
  start,*unit*) systemctl is-enabled --quiet weave.service || invoke=systemctl ;;
  try-restart,*) # the unit takes over from a daemon that 'weave launch' started
    if "$weave" systemd after-upgrade && allowed weave; then
      invoke=systemctl action=restart
    fi
    ;;
esac
"$invoke" $action weave.service || echo "weave does not start any more: see journalctl -u weave" >&2
