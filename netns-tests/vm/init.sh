#!/bin/bash
# The init process of a guest. It puts a writable overlay in memory over the root, runs the command, saves its output and exit code, and
# powers off. Its environment has share (the shared directory), modules (the kernel's module directory) and overlay (the overlayfs module).
# A guest with an initramfs skips the first block and has the shared directory on /media.
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
if [ "${1:-}" != inside ]; then
  mount -t proc proc /proc
  mount -t sysfs sysfs /sys
  insmod "$overlay"
  mount -t tmpfs -o mode=755 tmpfs /mnt
  mkdir /mnt/upper /mnt/work /mnt/root
  mount -t overlay -o lowerdir=/,upperdir=/mnt/upper,workdir=/mnt/work overlay /mnt/root
  mount -t devtmpfs dev /mnt/root/dev
  mount -t hostfs -o "$share" none /mnt/root/media # a mount below /tmp would be hidden
  exec switch_root /mnt/root /media/init inside 2>/dev/null # this also moves /proc and /sys
fi

exec 2>&1
mkdir -p /dev/pts /dev/shm /lib/modules
mount -t devpts devpts /dev/pts
mount --bind "$modules" /lib/modules # first: they may be in a checkout below /tmp
for dir in /dev/shm /run /tmp; do mount -t tmpfs tmpfs "$dir"; done
mkdir -p "$share"
mount --move /media "$share"
mount -t cgroup2 none /sys/fs/cgroup
ln -sfn /proc/self/fd /dev/fd
ip link set lo up
modprobe tun

echo "guest: $(uname -r) is up after $(cut -d' ' -f1 /proc/uptime) s"
(. "$share/command") >>"$share/output" 2>&1 </dev/null # no pipe: a process that is left behind would keep it open
echo $? >"$share/code"
echo "guest: ends after $(cut -d' ' -f1 /proc/uptime) s"
sync
echo o >/proc/sysrq-trigger
sleep 10
