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

if [ $action = start ]; then
  case $removed in
    *podman-all*) "$weave" setup-podman --all >/dev/null || true ;;
    *podman*) "$weave" setup-podman >/dev/null || true ;;
  esac
  if "$weave" status >/dev/null 2>&1; then
    exit 0
  fi
  case $removed in
    *by-hand*)
      echo "weave was launched by hand and is stopped now: launch it again" >&2
      exit 0
      ;;
  esac
fi

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true
case $action,$removed in
  start,*unit*) systemctl is-enabled --quiet weave.service || invoke=systemctl ;; # deb-systemd-invoke starts only enabled units
esac
"$invoke" $action weave.service || echo "weave does not start any more: see journalctl -u weave" >&2
