#!/usr/bin/env bash
# debian-root.sh SUITE DIR PACKAGE…: creates the root file system of a Debian release with these packages, unless DIR already has it.
# Packages come from the mirror that this machine's apt uses.
set -euo pipefail
suite=$1 dir=$2
shift 2
packages=$*

if [ "$(cat "$dir/etc/weave-packages" 2>/dev/null)" = "$packages" ]; then
  exit 0
fi
PATH=$PATH:/usr/sbin:/sbin
mirror=$(apt-get indextargets --format '$(REPO_URI) $(RELEASE)' 'Origin: Debian' 'Created-By: Packages' 2>/dev/null |
  awk '$2 !~ /-/ { print $1; exit }')
mirror=${mirror:-http://deb.debian.org/debian}
proxy=$(apt-config shell proxy Acquire::http::Proxy)
eval "$proxy"
export http_proxy=${proxy:-${http_proxy:-}}
echo "Making $dir: Debian $suite from $mirror. This takes some minutes, once."

mkdir -p "$(dirname "$dir")"
log=$dir.log
rm -rf --one-file-system "$dir.new"
trap 'code=$?; [ $code -eq 0 ] || { tail -20 "$log" >&2; echo "No root file system; all of the log is in $log" >&2; }' EXIT
scripts=/usr/share/debootstrap/scripts
recipe=$scripts/$suite
[ -e "$recipe" ] || recipe=$scripts/sid # a release that is newer than this debootstrap
debootstrap --variant=minbase --include=ca-certificates "$suite" "$dir.new" "$mirror" "$recipe" >"$log" 2>&1

# Copy apt's proxy and network settings, and keep packages from starting services.
apt-config dump --no-empty --format '%F "%v";%n' | grep -E '^Acquire::(http|https|Retries|Check-Valid-Until|ForceIPv)' >"$dir.new/etc/apt/apt.conf.d/80machine" || true
printf '#!/bin/sh\nexit 101\n' >"$dir.new/usr/sbin/policy-rc.d"
chmod 755 "$dir.new/usr/sbin/policy-rc.d"
# shellcheck disable=SC2016 # for the inner shell
unshare --mount --propagation private bash -ec '
  root=$1 packages=$2
  mount -t proc proc "$root/proc"
  mount --rbind /dev "$root/dev"
  for f in resolv.conf hosts; do
    touch "$root/etc/$f"
    mount --bind "/etc/$f" "$root/etc/$f"
  done
  export DEBIAN_FRONTEND=noninteractive LC_ALL=C
  chroot "$root" apt-get update
  chroot "$root" apt-get install -y --no-install-recommends $packages
  chroot "$root" apt-get clean' bash "$dir.new" "$packages" >>"$log" 2>&1
echo "$packages" >"$dir.new/etc/weave-packages"
rm -rf --one-file-system "$dir"
mv "$dir.new" "$dir"
