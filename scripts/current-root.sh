#!/usr/bin/env bash
# current-root.sh: prints the path of a root file system with current engines and systemd, and creates it in the cache once.
#
# SUITE names the Debian release (default forky). ROOT is an existing root file system to use instead.
set -euo pipefail
cd "$(dirname "$0")/.."
if [ -n "${ROOT:-}" ]; then
  realpath -e "$ROOT"
  exit
fi
suite=${SUITE:-forky}
dir=${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/weave/engines
mkdir -p "$dir"
exec 9>"$dir/$suite.lock"
flock 9
scripts/tools.sh debootstrap unshare >&2
scripts/debian-root.sh "$suite" "$dir/$suite" \
  docker.io docker-cli docker-compose rootlesskit containernetworking-plugins \
  podman runc netavark aardvark-dns uidmap slirp4netns passt fuse-overlayfs \
  systemd systemd-sysv dbus-user-session libpam-systemd apparmor rpm \
  busybox-static iproute2 iptables nftables iputils-ping procps curl jq tcpdump iperf3 >&2
echo "$dir/$suite"
