#!/usr/bin/env bash
# test-packages.sh: tests the packages on realistic hosts: Debian 13, booted by systemd, in namespaces on this machine.
#
# Two hosts install the .deb of an earlier version and connect, and their containers reach each other. Then one host upgrades, removes,
# reinstalls and purges the package. The other switches to the .rpm, then to the archive. ROOT is an existing root file system to use.
set -euo pipefail
export GO=${GO:-go} SYSTEMD_COLORS=0
cd "$(dirname "$0")/.."
if [ "$(id -u)" -ne 0 ]; then
  echo "Hosts with systemd need root: run make test-packages as root." >&2
  exit 1
fi
cache=${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/weave
root=${ROOT:-$cache/packages/trixie}
if [ -z "${ROOT:-}" ]; then
  scripts/tools.sh debootstrap unshare ip
  scripts/debian-root.sh trixie "$root" systemd systemd-sysv dbus-user-session libpam-systemd iproute2 iputils-ping procps podman busybox-static rpm apparmor
fi

tmp=$(mktemp -d "$cache/run.XXXXXX")
declare -A starter=() init=()
cleanup() {
  local pid
  for pid in "${starter[@]}"; do kill -KILL "$pid" 2>/dev/null || true; done # systemd dies with it
  for pid in "${starter[@]}"; do while kill -0 "$pid" 2>/dev/null; do sleep 0.1; done; done
  rm -rf --one-file-system "$tmp"
}
trap cleanup EXIT

passed=0 failed=0
check() { # description, command…
  local what=$1 out
  shift
  if out=$("$@" 2>&1); then
    echo "ok    $what"
    passed=$((passed + 1))
  else
    echo "FAIL  $what"
    sed 's/^/      /' <<<"$out" | tail -30
    failed=$((failed + 1))
  fi
}
not() { ! "$@"; }
await() { # command…: retries it for up to a minute
  local n
  for n in {1..120}; do
    if "$@" >/dev/null 2>&1; then return 0; fi
    sleep 0.5
  done
  "$@"
}

boot() { # name: boots a host with its own systemd, network and in-memory file system
  local name=$1
  mkdir "$tmp/$name"
  # shellcheck disable=SC2016 # for the inner shell
  unshare --mount --propagation private --pid --fork --uts --ipc --cgroup --net --kill-child bash -ec '
    lower=$1 dir=$2 name=$3 packages=$4
    mount -t tmpfs tmpfs "$dir"
    mkdir "$dir/upper" "$dir/work" "$dir/all"
    mount -t overlay -o "lowerdir=$lower,upperdir=$dir/upper,workdir=$dir/work" overlay "$dir/all"
    cd "$dir/all"
    rm -f usr/sbin/policy-rc.d
    mkdir -p old packages
    mount --bind "$packages" packages
    mount -t proc proc proc
    mount -t sysfs sysfs sys
    mount -t cgroup2 cgroup2 sys/fs/cgroup
    mount -t tmpfs -o mode=755 tmpfs dev
    mkdir dev/net dev/pts dev/shm
    for f in null zero full random urandom tty fuse; do
      touch "dev/$f"
      mount --bind "/dev/$f" "dev/$f"
    done
    mknod dev/net/tun c 10 200
    chmod 666 dev/net/tun # as distributions have it
    mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
    ln -s pts/ptmx dev/ptmx
    mount -t tmpfs tmpfs dev/shm
    mount -t tmpfs tmpfs run
    echo "$name" >etc/hostname
    hostname "$name"
    printf "[storage]\ndriver = \"vfs\"\nrunroot = \"/run/containers/storage\"\ngraphroot = \"/var/lib/containers/storage\"\n" >etc/containers/storage.conf
    pivot_root . old
    umount -l /old
    exec env -i container=weave-test PATH=/usr/sbin:/usr/bin /lib/systemd/systemd --unit=multi-user.target' \
    bash "$root" "$tmp/$name" "$name" "$tmp/packages" </dev/null >"$tmp/$name.log" 2>&1 &
  starter[$name]=$!
  disown # so that bash does not report its death
  await pgrep -P "$!"
  init[$name]=$(pgrep -P "$!")
  await on "$name" systemctl is-active --quiet multi-user.target
}

on() { # name, command…
  local name=$1
  shift
  nsenter -t "${init[$name]}" -a env -i HOME=/root PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive LC_ALL=C "$@"
}
shell() { on "$1" bash -ec "$2"; }
says() { # text, command…: succeeds if the command's output contains text
  local text=$1
  shift
  "$@" 2>&1 | tee /dev/stderr | grep -F -- "$text" >/dev/null
}

arch=$("$GO" env GOHOSTARCH)
mkdir "$tmp/packages" "$tmp/again"
echo "Making packages, twice …"
version=$(scripts/version.sh)
export VERSION=$version ALL=yes
OUT=$tmp/packages/new scripts/packages.sh >/dev/null
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH
git ls-files -z | tar --null --files-from=- -c | tar -C "$tmp/again" -x
mkdir "$tmp/again/bin"
command -v nfpm >/dev/null || cp bin/nfpm-* "$tmp/again/bin"
(umask 077 && cd "$tmp/again" && TZ=Asia/Tokyo OUT=$tmp/packages/again scripts/packages.sh >/dev/null)
check "the same commit gives the same bytes in another directory" cmp "$tmp/packages/new/SHA256SUMS" "$tmp/packages/again/SHA256SUMS"
rm -rf "$tmp/packages/again"
ARCHES=$arch VERSION=0.0.9 OUT=$tmp/packages/old scripts/packages.sh >/dev/null
chmod -R a+rX "$tmp"

echo "a password" >"$tmp/packages/password"
chmod 644 "$tmp/packages/password"
echo "Booting two hosts …"
boot host1
boot host2
ip link add eth0 netns "${init[host1]}" type veth peer name eth0 netns "${init[host2]}"
for n in 1 2; do shell "host$n" "ip addr add 10.99.0.$n/24 dev eth0; ip link set eth0 up"; done

for h in host1 host2; do
  check "$h: apt installs the package" shell "$h" 'apt-get install -y /packages/old/*.deb'
  check "$h: it starts nothing by itself" not on "$h" systemctl is-active weave
  check "$h: AppArmor has a valid profile" on "$h" apparmor_parser --skip-kernel-load --skip-cache /etc/apparmor.d/weave
  check "$h: the units are valid" shell "$h" 'systemd-analyze verify --man=no weave.service && XDG_RUNTIME_DIR=/run systemd-analyze verify --man=no --user /usr/lib/systemd/user/weave.service'
  shell "$h" 'systemctl enable --now podman.socket; umask 077; cp /packages/password /etc/weave/password; echo "password-file = /etc/weave/password" >>/etc/weave/weave.conf'
done
shell host2 'echo "peer = 10.99.0.1" >>/etc/weave/weave.conf'
for h in host1 host2; do
  check "$h: the unit starts, and says when weave works" shell "$h" 'systemctl enable --now weave && weave status'
done
check "the hosts join" await says "established" on host2 weave status connections

# A rootless daemon, beside root's.
anna() { shell host2 "runuser -u anna -- env HOME=/home/anna XDG_RUNTIME_DIR=/run/user/\$(id -u anna) bash -ec '$1'"; }
shell host2 'useradd -m anna && loginctl enable-linger anna'
await anna 'systemctl --user is-active default.target'
check "host2: a user's unit starts" anna 'mkdir -p ~/.config/weave; echo "peer = 127.0.0.1:6783" >~/.config/weave/weave.conf
  cp /packages/password ~/.config/weave/password; echo "password-file = $HOME/.config/weave/password" >>~/.config/weave/weave.conf
  systemctl --user enable --now weave && weave status'
check "host2: a user's container joins" anna 'unshare -Urn sleep 1000 >/dev/null 2>&1 & sleep 1; weave attach $!; weave status connections'
anna 'systemctl --user disable --now weave'

container() { # host, name: starts and attaches a Podman container that has only busybox
  shell "$1" "mkdir -p /srv/$2/bin && cp /bin/busybox /srv/$2/bin && cd / &&
    podman run -d --name $2 --cgroups=disabled --network=none --rootfs /srv/$2 /bin/busybox sleep 100000 && weave attach $2"
}
check "host1: a container joins" container host1 c1
check "host2: a container joins" container host2 c2
address() { on "$1" weave ps "$2" | awk '{ sub("/.*", "", $3); print $3 }'; }
c1=$(address host1 c1) c2=$(address host2 c2)
reach() { # host, container, address
  shell "$1" "nsenter -t \$(podman inspect -f '{{.State.Pid}}' $2) -n ping -c 1 -W 2 $3"
}
check "host1's container reaches host2's" await reach host1 c1 "$c2"
check "host2's container reaches host1's" await reach host2 c2 "$c1"

check "host1: apt upgrades the package" shell host1 'apt-get install -y /packages/new/*_'"$arch"'.deb'
check "host1: the configuration is kept" shell host1 'grep -qx "password-file = /etc/weave/password" /etc/weave/weave.conf'
check "host1: the new daemon runs" says "$version" on host1 weave report -f '{{.Version}}'
check "the containers still reach each other" await reach host2 c2 "$c1"
check "host1: the container has its address" test "$(address host1 c1)" = "$c1"

# dpkg runs postinst with abort-remove when prerm fails. This one fails after it has stopped weave.
abort_removal() {
  shell host1 'prerm=/var/lib/dpkg/info/weave.prerm; cp $prerm /tmp/prerm; echo "exit 1" >>$prerm
    if dpkg -r weave; then exit 1; fi; cp /tmp/prerm $prerm; echo weave install | dpkg --set-selections'
}
shell host1 'weave setup-podman --all >/dev/null'
check "host1: a removal is aborted" abort_removal
check "host1: weave runs again, with Podman's hook" shell host1 'systemctl is-active weave && grep -e --all /etc/containers/oci/hooks.d/weave.json'
shell host1 'weave setup-podman --remove; systemctl disable --quiet weave'
check "host1: a removal is aborted while the unit is not enabled" abort_removal
check "host1: weave runs again" shell host1 'systemctl is-active weave && systemctl enable weave'
check "host1: abort-deconfigure starts weave" shell host1 'systemctl stop weave && /var/lib/dpkg/info/weave.postinst abort-deconfigure && systemctl is-active weave'
daemon=$(on host1 systemctl show -P MainPID weave)
shell host1 'printf "#!/bin/sh\nexit 101\n" >/usr/sbin/policy-rc.d; chmod 755 /usr/sbin/policy-rc.d'
check "host1: dpkg reinstalls the package under a policy-rc.d" shell host1 'dpkg -i /packages/new/*_'"$arch"'.deb'
check "host1: a removal is aborted under it" abort_removal
check "host1: neither has touched the daemon" test "$(on host1 systemctl show -P MainPID weave)" = "$daemon"
on host1 rm /usr/sbin/policy-rc.d

name=$(on host1 weave report -f '{{.Router.Name}}')
check "host1: apt removes the package" shell host1 'apt-get remove -y weave'
check "host1: the daemon is stopped" not on host1 pgrep -x weave
check "host1: AppArmor's profile is gone" not on host1 test -e /etc/apparmor.d/weave
check "host1: configuration and state stay" on host1 test -s /etc/weave/weave.conf -a -s /var/lib/weave/weave.db
check "host1: apt installs it again" shell host1 'apt-get install -y /packages/new/*_'"$arch"'.deb && systemctl start weave'
check "host1: it is the same host" says "$name" on host1 weave status
check "the containers reach each other again" await reach host2 c2 "$c1"
check "host1: apt purges the package, and says how to free its addresses" says "weave rmpeer $name" shell host1 'apt-get purge -y weave'
check "host1: nothing is left" shell host1 '! ls -d /etc/weave/weave.conf /var/lib/weave /run/weave* /etc/systemd/system/*/weave.service 2>/dev/null && ! ip link show weave'

check "host2: the .deb makes way for the .rpm" shell host2 'apt-get remove -y weave && rm -f /etc/weave/weave.conf && rpm -i --nodeps /packages/old/*.rpm'
shell host2 'printf "%s\n" "password-file = /etc/weave/password" "log-level = debug" >/etc/weave/weave.conf'
check "host2: its unit starts" shell host2 'systemctl enable --now weave && weave status'
check "host2: rpm upgrades it" shell host2 'rpm -U --nodeps /packages/new/*.'"$(uname -m)"'.rpm'
check "host2: AppArmor's profile is kept" on host2 grep -qF '"/usr/bin/weave"' /etc/apparmor.d/weave
check "host2: the configuration is kept" on host2 grep -qx "log-level = debug" /etc/weave/weave.conf
check "host2: the new daemon runs" says "$version" on host2 weave report -f '{{.Version}}'
check "host2: rpm removes it" shell host2 'rpm -e weave && ! pgrep -x weave && ! systemctl is-enabled weave && ! test -e /etc/apparmor.d/weave'

check "host2: the archive installs itself" shell host2 'tar -C /tmp -xf /packages/new/*-linux-'"$arch"'.tar.gz && /tmp/weave-*/install.sh && systemctl start weave && weave status'
check "host2: with AppArmor's profile" on host2 grep -qF '"/usr/local/bin/weave"' /etc/apparmor.d/weave
check "host2: the unit sets Podman up" shell host2 'echo "runtime = podman" >>/etc/weave/weave.conf && systemctl restart weave &&
  podman run --rm --cgroups=disabled --network=none --label weave=true --rootfs /srv/c2 /bin/busybox ip link show ethwe'
check "host2: and removes itself" shell host2 '/tmp/weave-*/install.sh purge && ! pgrep -x weave && ! ls -d /usr/local/bin/weave /var/lib/weave/weave.db 2>/dev/null'
check "host2: Podman runs the image" says "weave $version" shell host2 'podman load -q -i /packages/new/*-linux-'"$arch"'.oci.tar &&
  podman run --rm --cgroups=disabled --network=host "$(podman images -q localhost/weave)" version'
# --pids-limit=0, because this machine may lack the pids cgroup controller.
check "host2: a daemon in a container attaches another one" shell host2 'mkdir -p /var/lib/weave; podman run -d --name weave --pids-limit=0 --privileged --network host --pid host \
    -v /var/lib/weave:/var/lib/weave -v /run:/run "$(podman images -q localhost/weave)"
  for n in {1..60}; do podman exec weave weave status >/dev/null 2>&1 && break; sleep 0.5; done
  podman exec weave weave attach c2'

echo "$passed passed, $failed failed, 0 skipped"
[ $failed -eq 0 ]
