# shellcheck shell=bash
# systemd-hosts.sh: functions that boot hosts with systemd in namespaces of this machine. test-packages.sh sources it.
#
# The caller sets root to the hosts' root file system, which stays unchanged, and tmp to a directory. Hosts see $tmp/packages at /packages.
# The hosts are named host1, host2 and so on, and are connected only to each other. A process, the rack, holds their switch and their disks,
# so that these outlive a reboot.
: "${root:?}" "${tmp:?}"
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

pid_of() { cat "$tmp/$1.pid"; } # name: prints the PID of a host's systemd, or of the rack
in_rack() { nsenter -t "$(pid_of rack)" -m -n -- "$@"; } # command…

# plug connects the network namespace of a process to the switch, at 10.99.0.NUMBER.
plug() { # PID, number
  in_rack ip link del "port$2" 2>/dev/null || true # of the previous boot
  in_rack ip link add "port$2" master switch up type veth peer name eth0 address "02:99:00:00:00:0$2" netns "$1"
  nsenter -t "$1" -n sh -ec "ip addr add 10.99.0.$2/24 dev eth0; ip link set eth0 up; ip route add default via 10.99.0.254"
}

boot() { # name: starts a host with its own systemd, network, cgroup, boot ID and in-memory disk
  local name=$1 starter rack
  rack=$(pid_of rack) # a substitution in the starter would be a second bash among its children
  mkdir -p "$cgroup/$name"
  rm -f "$tmp/$name.plugged"
  (
    echo $BASHPID >"$cgroup/$name/cgroup.procs"
    # shellcheck disable=SC2016 # for the inner shell
    exec nsenter -t "$rack" -m unshare --mount --propagation private --pid --fork --uts --ipc --cgroup --net --kill-child bash -ec '
    lower=$1 tmp=$2 name=$3 disk=$2/disks/$3
    umask 022
    [ -d "$disk" ] || first=yes
    mkdir -p "$disk"/{upper,work,all}
    mount -t overlay -o "lowerdir=$lower,upperdir=$disk/upper,workdir=$disk/work,index=off" overlay "$disk/all"
    cd "$disk/all"
    if [ "${first:-}" ]; then
      rm -f usr/sbin/policy-rc.d etc/resolv.conf
      rm -f var/lib/apt/lists/*_dists_* var/cache/apt/*.bin # apt would spend seconds on them at each call
      mkdir -p old packages
      echo "$name" >etc/hostname
      tr -d - </proc/sys/kernel/random/uuid >etc/machine-id
      printf "%s\n" "127.0.0.1 localhost" "10.99.0.1 host1" "10.99.0.2 host2" "10.99.0.3 host3" >etc/hosts
      echo "nameserver 10.99.0.${name#host}" >etc/resolv.conf # refuses at once
      # Podman must not raise limits, and this machine may lack the pids controller.
      printf "[containers]\ndefault_ulimits = [\"nofile=1024:1024\", \"nproc=4096:4096\"]\npids_limit = 0\n[engine]\nruntime = \"runc\"\n" \
        >etc/containers/containers.conf
      # These units would change the kernel of this machine, or have no use here.
      for unit in systemd-sysctl systemd-binfmt systemd-modules-load systemd-udev-trigger systemd-hwdb-update apparmor console-getty getty@tty1; do
        ln -sf /dev/null "etc/systemd/system/$unit.service"
      done
      # The kernel reports a network device only to its own namespace, but all other devices of this machine to every host. udev therefore
      # keeps only two files of rules, which skip those others.
      mkdir -p etc/udev/rules.d var/log/journal
      for rules in usr/lib/udev/rules.d/*.rules; do ln -sf /dev/null "etc/udev/rules.d/${rules##*/}"; done
      rm etc/udev/rules.d/{75-net-description,80-net-setup-link}.rules
    fi
    mount --bind "$tmp/packages" packages
    mount -t tmpfs -o mode=755 tmpfs run
    mount -t proc proc proc
    cat proc/sys/kernel/random/uuid >run/boot_id
    mount --bind run/boot_id proc/sys/kernel/random/boot_id
    mkdir -p run/host/proc
    mount -t proc proc run/host/proc # a user can mount proc only where one is fully visible
    mount -t sysfs sysfs sys
    mount -t cgroup2 cgroup2 sys/fs/cgroup
    mount -t tmpfs -o mode=755 tmpfs dev
    mkdir dev/net dev/pts dev/shm
    cp -a /dev/{null,zero,full,random,urandom,tty,fuse} dev # copies, because systemd changes their modes
    mknod dev/net/tun c 10 200
    chmod 666 dev/net/tun # as distributions have it
    mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
    ln -s pts/ptmx dev/ptmx
    mount -t tmpfs tmpfs dev/shm
    for d in home var/lib/docker var/lib/containerd var/lib/containers; do # the engines cannot store layers on an overlay
      mkdir -p "$d" "$disk/$d"
      mount --bind "$disk/$d" "$d"
    done
    hostname "$name"
    echo 0 >proc/sys/net/ipv4/ip_forward # a new namespace inherits it
    until [ -e "$tmp/$name.plugged" ]; do sleep 0.05; done
    pivot_root . old
    umount -l /old
    mount --make-rshared /
    exec env -i container=weave-test PATH=/usr/sbin:/usr/bin /lib/systemd/systemd --unit=multi-user.target' bash "$root" "$tmp" "$name"
  ) </dev/null >"$tmp/$name.log" 2>&1 &
  starter=$!
  disown # so that bash does not report its death
  await pgrep -P $starter -x bash || { cat "$tmp/$name.log" && return 1; }
  pgrep -P $starter -x bash >"$tmp/$name.pid"
  plug "$(pid_of "$name")" "${name#host}"
  touch "$tmp/$name.plugged"
}

boot_hosts() { # number: starts that many hosts with new disks
  local n
  mkdir -p "$tmp/disks"
  unshare --mount --propagation private --net sleep infinity </dev/null >/dev/null 2>&1 &
  echo $! >"$tmp/rack.pid"
  disown
  await grep -qx sleep "/proc/$(pid_of rack)/comm"
  in_rack mount -t tmpfs tmpfs "$tmp/disks"
  in_rack ip link add switch up type bridge
  for ((n = 1; n <= $1; n++)); do boot "host$n"; done
}

start_laptop() { # starts namespaces on the switch that have this machine's files and their own /run
  unshare --mount --propagation private --net --pid --fork --mount-proc --kill-child sleep infinity </dev/null >/dev/null 2>&1 &
  await pgrep -P $! -x sleep
  pgrep -P $! -x sleep >"$tmp/laptop.pid"
  plug "$(pid_of laptop)" 9
  nsenter -t "$(pid_of laptop)" -m -- mount -t tmpfs tmpfs /run
}

booted() { # name: waits for a host's boot
  await grep -qx systemd "/proc/$(pid_of "$1")/comm" || { cat "$tmp/$1.log" && return 1; }
  await on "$1" systemctl is-active --quiet multi-user.target
}

halted() { # name: waits until a host has no processes, and forgets it
  await test ! -e "/proc/$(pid_of "$1")/ns/net"
  rm "$tmp/$1.pid"
  [ ! -d "$cgroup/$1" ] || await find "$cgroup/$1" -depth -type d -delete
}

power_off() { # name: shuts a host down in order
  kill -RTMIN+4 "$(pid_of "$1")"
  halted "$1" && return
  echo "$1 does not shut down:"
  shell "$1" 'systemctl list-jobs; ps -eo pid,ppid,etimes,stat,cgroup:100,args; journalctl -n 40 --no-pager'
  return 1
}

cut_power() { # name: ends a host at once. Its peers get no word of it
  in_rack ip link set "port${1#host}" down 2>/dev/null || true
  kill -KILL "$(pid_of "$1")" 2>/dev/null || true
  halted "$1"
}

halt_hosts() { # ends all hosts and the rack
  local file
  for file in "$tmp"/*.pid; do [ ! -e "$file" ] || kill -KILL "$(cat "$file")" 2>/dev/null || true; done
  for file in "$tmp"/*.pid; do [ ! -e "$file" ] || halted "$(basename "$file" .pid)"; done
  [ ! -d "$cgroup" ] || await find "$cgroup" -depth -type d -delete
}

# find_logs is a command that finds the logs of root's and the users' daemons.
find_logs='find /var/lib/weave /home/*/.local/state /var/lib/kept /home/kept -name "weave.log*" 2>/dev/null'

# keep_logs gives a host's logs a second name on their file system, so that they outlive a reset with all that the daemon writes during it.
keep_logs() { # name
  # shellcheck disable=SC2016 # for the host's shell
  shell "$1" "$find_logs"' | while read -r log; do
    case $log in /home/*) dir=/home/kept ;; *) dir=/var/lib/kept ;; esac
    kept=$dir/weave.log.$(stat -c %i "$log")
    [ -e "$kept" ] || { mkdir -p $dir && ln "$log" "$kept"; }
  done'
}

# crashes prints the lines that report a race, a crash or a refused Join, from a host's logs and from the journals of all its users and boots.
crashes() { # name
  shell "$1" "cd /tmp; journalctl --sync; journalctl --quiet --all --output=with-unit >journal; test -s journal
    grep -aHE 'DATA RACE|panic:|fatal error:|refused a request of dockerd.*NetworkDriver[.]Join' journal \$($find_logs) || [ \$? = 1 ]"
}

on() { # name, command…: runs a command as root
  local name=$1
  shift
  [[ $* != *reset* && $* != *purge* ]] || keep_logs "$name" # these delete logs
  (
    if [ -t 0 ] && [[ $* == *reset* || $* == *leave* ]]; then exec </dev/null; fi # these ask on a terminal
    # A process outside the host's cgroups could not move its children into them.
    mkdir -p "$cgroup/$name/test.scope"
    echo $BASHPID >"$cgroup/$name/test.scope/cgroup.procs"
    exec nsenter -t "$(pid_of "$name")" -a env -i HOME=/root PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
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
