# shellcheck shell=bash
# systemd-hosts.sh: functions that boot two hosts with systemd in namespaces of this machine. test-packages.sh sources it.
#
# The caller sets root to the hosts' root file system, which stays unchanged, and tmp to a directory. Hosts see $tmp/packages at /packages.
# They are connected only to each other.
: "${root:?}" "${tmp:?}"
declare -A starter=() init=()
cgroup=$(findmnt -n --first-only -t cgroup2 -o TARGET) || { echo "Hosts with systemd need a mounted cgroup2 file system." >&2 && exit 1; }
cgroup+=$(sed -n 's/^0:://p' /proc/self/cgroup)/weave-${tmp##*.}

await() { # command…: retries it for up to a minute
  local end=$((SECONDS + 60))
  while [ $SECONDS -lt $end ]; do
    if "$@" >/dev/null 2>&1; then return 0; fi
    sleep 0.2
  done
  "$@"
}

boot() { # name: starts a host with its own systemd, network, cgroup and in-memory file system
  local name=$1
  mkdir -p "$tmp/$name" "$cgroup/$name"
  (
    echo $BASHPID >"$cgroup/$name/cgroup.procs"
    # shellcheck disable=SC2016 # for the inner shell
    exec unshare --mount --propagation private --pid --fork --uts --ipc --cgroup --net --kill-child bash -ec '
    lower=$1 dir=$2 name=$3 packages=$4
    umask 022
    mount -t tmpfs tmpfs "$dir"
    mkdir "$dir/upper" "$dir/work" "$dir/all"
    mount -t overlay -o "lowerdir=$lower,upperdir=$dir/upper,workdir=$dir/work" overlay "$dir/all"
    cd "$dir/all"
    rm -f usr/sbin/policy-rc.d etc/resolv.conf
    rm -f var/lib/apt/lists/*_dists_* var/cache/apt/*.bin # apt would spend seconds on them at each call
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
    for d in run home var/lib/docker var/lib/containerd var/lib/containers; do # the engines cannot store layers on an overlay
      mkdir -p "$d"
      mount -t tmpfs -o mode=755 tmpfs "$d"
    done
    echo "$name" >etc/hostname
    hostname "$name"
    printf "%s\n" "127.0.0.1 localhost" "10.99.0.1 host1" "10.99.0.2 host2" >etc/hosts
    echo "nameserver 10.99.0.${name#host}" >etc/resolv.conf # refuses at once
    # Podman must not raise limits, and this machine may lack the pids controller.
    printf "[containers]\ndefault_ulimits = [\"nofile=1024:1024\", \"nproc=4096:4096\"]\npids_limit = 0\n[engine]\nruntime = \"runc\"\n" \
      >etc/containers/containers.conf
    # These units would change the kernel of this machine, or have no use here.
    for unit in systemd-sysctl systemd-binfmt systemd-modules-load apparmor console-getty getty@tty1; do
      ln -sf /dev/null "etc/systemd/system/$unit.service"
    done
    pivot_root . old
    umount -l /old
    mount --make-rshared /
    exec env -i container=weave-test PATH=/usr/sbin:/usr/bin /lib/systemd/systemd --unit=multi-user.target' \
      bash "$root" "$tmp/$name" "$name" "$tmp/packages"
  ) </dev/null >"$tmp/$name.log" 2>&1 &
  starter[$name]=$!
  disown # so that bash does not report its death
  await pgrep -P "${starter[$name]}" || { cat "$tmp/$name.log" && return 1; }
  init[$name]=$(pgrep -P "${starter[$name]}")
}

boot_hosts() { # starts host1 at 10.99.0.1 and host2 at 10.99.0.2
  local n
  boot host1
  boot host2
  ip link add eth0 netns "${init[host1]}" type veth peer name eth0 netns "${init[host2]}"
  for n in 1 2; do
    nsenter -t "${init[host$n]}" -n sh -ec "ip addr add 10.99.0.$n/24 dev eth0; ip link set eth0 up; ip route add default via 10.99.0.254"
  done
}

booted() { # name: waits for a host's boot
  await grep -qx systemd "/proc/${init[$1]}/comm" || { cat "$tmp/$1.log" && return 1; }
  await on "$1" systemctl is-active --quiet multi-user.target
}

halt_hosts() {
  local pid
  for pid in "${starter[@]}"; do kill -KILL "$pid" 2>/dev/null || true; done # systemd dies with it
  for pid in "${starter[@]}"; do while kill -0 "$pid" 2>/dev/null; do sleep 0.1; done; done
  starter=()
  [ ! -d "$cgroup" ] || await find "$cgroup" -depth -type d -delete
}

on() { # name, command…: runs a command as root
  local name=$1
  shift
  (
    # A process outside the host's cgroups could not move its children into them.
    mkdir -p "$cgroup/$name/test.scope"
    echo $BASHPID >"$cgroup/$name/test.scope/cgroup.procs"
    exec nsenter -t "${init[$name]}" -a env -i HOME=/root PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
      DEBIAN_FRONTEND=noninteractive LC_ALL=C timeout --foreground -k 5 120 "$@" </dev/null
  )
}

shell() { on "$1" bash -ec "$2"; } # name, script

add_anna() { # name: adds an ordinary user with a service manager
  shell "$1" 'useradd -m -u 1000 -s /bin/bash anna && loginctl enable-linger anna && systemctl start user@1000.service'
}

anna() { # name, script: runs it as that user
  on "$1" setpriv --reuid=anna --regid=anna --init-groups env -C /home/anna HOME=/home/anna USER=anna PATH=/usr/local/bin:/usr/bin:/bin \
    XDG_RUNTIME_DIR=/run/user/1000 DBUS_SESSION_BUS_ADDRESS=unix:path=/run/user/1000/bus bash -ec "$2"
}
