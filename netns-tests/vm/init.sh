#!/bin/bash
# The init process of a guest. It puts a writable overlay in memory over the root, runs the command, saves its output and exit code, and
# powers off. Its environment has share (the shared directory), and modules (the directory of the kernel's modules) if there are any.
# A guest with an initramfs skips the first block and has the shared directory on /media.
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
if [ "${1:-}" != inside ]; then
  mount -t proc proc /proc
  mount -t sysfs sysfs /sys
  mount -t tmpfs -o mode=755 tmpfs /mnt
  mkdir /mnt/upper /mnt/work /mnt/root
  mount -t overlay -o lowerdir=/,upperdir=/mnt/upper,workdir=/mnt/work overlay /mnt/root
  mount -t devtmpfs dev /mnt/root/dev
  mount -t hostfs -o "$share" none /mnt/root/media || mount -t hostfs -o "hostfs=$share" none /mnt/root/media # util-linux 2.39 and later
  exec switch_root /mnt/root /media/init inside 2>/dev/null # this also moves /proc and /sys
fi

exec 2>&1
mkdir -p /dev/pts /dev/shm /lib/modules
mount -t devpts devpts /dev/pts
if [ -n "${modules:-}" ]; then
  mount --bind "$modules" /lib/modules
  modprobe -qa tun aesni_intel ghash_clmulni_intel # no udev loads the ciphers for this processor
fi
for dir in /dev/shm /run; do mount -t tmpfs tmpfs "$dir"; done
mount --move /media "$share"
mount -t cgroup2 none /sys/fs/cgroup
ln -sfn /proc/self/fd /dev/fd
ln -sf fd/0 /dev/stdin
ln -sf fd/1 /dev/stdout
ln -sf fd/2 /dev/stderr
chmod 666 /dev/net/tun
ip link set lo up

echo "guest: $(uname -r) is up after $(cut -d' ' -f1 /proc/uptime) s"
(. "$share/command") >>"$share/output" 2>&1 </dev/null # no pipe: a process that is left behind would keep it open
echo $? >"$share/code"
echo "guest: ends after $(cut -d' ' -f1 /proc/uptime) s"
sync
echo o >/proc/sysrq-trigger
sleep 10
