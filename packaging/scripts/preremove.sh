#!/bin/sh
# Runs before the program is removed: dpkg passes "remove", rpm 0 remaining versions. On an upgrade, postinstall.sh restarts the daemon.
set -e
case "$1" in
  remove | 0) ;;
  *) exit 0 ;;
esac
weave=@bindir@/weave
[ -x "$weave" ] || exit 0
invoke=$(command -v deb-systemd-invoke) || invoke=systemctl # the first obeys policy-rc.d

# removed notes what postinstall.sh restores if the removal is aborted.
removed() { echo "$1" >>/run/weave.removed || true; }

# own_unit reports whether weave.service runs this program. Weave Net's users have a unit of that name, which hides the package's.
own_unit() { [ -d /run/systemd/system ] && systemctl cat weave.service 2>/dev/null | grep -F "$weave " | grep -q '^ExecStart=.* --foreground'; }
unit_runs() { own_unit && systemctl is-active --quiet weave.service; }

# Podman starts no container at all when a hook's program is missing.
hook=/etc/containers/oci/hooks.d/weave.json
if grep -qsF "\"$weave\"" $hook; then
  if grep -qF '"--all"' $hook; then removed podman-all; else removed podman; fi
  "$weave" setup-podman --remove || true
  echo "Podman's containers join the network no longer. After another installation: weave setup-podman"
fi

name=$("$weave" report -f '{{.Router.Name}}' 2>/dev/null) || name=
if unit_runs; then
  launched=unit
else
  launched=${name:+by-hand}
fi
if own_unit; then
  "$invoke" stop weave.service || true
  if [ "$1" = 0 ]; then
    systemctl --no-reload disable weave.service 2>/dev/null || true
  fi
fi
if ! unit_runs; then # else policy-rc.d has forbidden the stop
  ! own_unit || systemctl kill --signal=KILL weave.service 2>/dev/null || true # the helpers that the unit leaves
  [ -z "$launched" ] || [ ! -e /var/lib/weave/weave.boot ] || removed marked
  "$weave" stop 2>/dev/null || true
  if [ -e /var/lib/weave/docker.json ] && [ -n "$(timeout 5 docker network ls --quiet --filter driver=weavemesh 2>/dev/null)" ]; then
    echo "Docker will wait minutes at each start for the driver of its weave networks: remove them and their containers" >&2
  fi
  [ ! -d /run/systemd/system ] || systemctl stop weave-docker.service 2>/dev/null || true
  [ -z "$launched" ] || removed "$launched"
fi

# A purge runs after the program is gone, but needs it to reset the state, or to remove networks that a reset had to leave in Docker.
if [ "$1" = remove ] && { [ -e /var/lib/weave/weave.db ] || [ -e /var/lib/weave/docker.json ]; }; then
  cp "$weave" /var/lib/weave/program-for-purge || true
  [ -z "$name" ] || echo "$name" >/var/lib/weave/name-for-purge || true
fi
