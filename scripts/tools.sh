#!/usr/bin/env bash
# tools.sh TOOL…: makes sure that these programs, modules such as python3-redis, or headers such as libseccomp-dev, are installed.
# As root it installs the missing ones. As a user it lists them and fails.
set -euo pipefail

# Podman is installed with runc. It prefers crun, which does not work with the cgroups of some machines.
declare -A package=(
  [nft]=nftables [ip]=iproute2 [iperf3]=iperf3 [tincd]=tinc [fastd]=fastd [dockerd]="docker.io" [docker]="docker.io" [runc]=runc
  [podman]="podman runc netavark aardvark-dns uidmap slirp4netns fuse-overlayfs" [busybox]=busybox-static [nsenter]=util-linux [script]=bsdutils
  [iptables]=iptables [ipset]=ipset [ping]=iputils-ping [docker-compose]=docker-compose [newuidmap]=uidmap [slirp4netns]=slirp4netns
  [gcc]=gcc [flex]=flex [bison]=bison [bc]=bc [xz]=xz-utils [qemu-system-x86_64]=qemu-system-x86 [modprobe]=kmod
  [containerd]=containerd [ctr]=containerd [portmap]=containernetworking-plugins [tc]=iproute2 [bridge]=iproute2
  [curl]=curl [jq]=jq [tcpdump]=tcpdump [tshark]=tshark [pytest-3]=python3-pytest [python3]=python3 [debootstrap]=debootstrap [qemu-aarch64-static]=qemu-user-static
  [unshare]=util-linux [setpriv]=util-linux [zsh]=zsh [fish]=fish [groff]=groff-base [rootlesskit]=rootlesskit [pkill]=procps
  [wg]=wireguard-tools [wg-quick]=wireguard-tools [wireguard-go]=wireguard-go
  [chromium-headless-shell]=chromium-headless-shell [prometheus]=prometheus [shellcheck]=shellcheck
  [ssh-keygen]=openssh-client [sshd]=openssh-server [etcd]=etcd-server [etcdctl]=etcd-client
  [redis-server]=redis-server [python3-redis]=python3-redis [pyflakes3]=pyflakes3
  [pkg-config]=pkg-config [libseccomp-dev]=libseccomp-dev [libsqlite3-dev]=libsqlite3-dev [libsystemd-dev]=libsystemd-dev
)
installed() {
  case $1 in
  python3-*) /usr/bin/python3 -c "import ${1#*-}" 2>/dev/null ;;
  *-dev) dpkg-query -W -f '${Status}' "$1" 2>/dev/null | grep -q 'ok installed' ;;
  *) command -v "$1" >/dev/null ;;
  esac
}
missing=()
PATH=$PATH:/usr/sbin:/sbin:/usr/lib/cni
for tool in "$@"; do
  # shellcheck disable=SC2206 # several packages
  installed "$tool" || missing+=(${package[$tool]})
done
if [ ${#missing[@]} -eq 0 ]; then
  exit 0
fi
if [ "$(id -u)" -ne 0 ] || ! command -v apt-get >/dev/null; then
  echo "Missing packages: ${missing[*]}. Install them (as root: apt-get install ${missing[*]}) and try again." >&2
  exit 1
fi
echo "Installing ${missing[*]} …"
export DEBIAN_FRONTEND=noninteractive
exec 9</var/lib/apt && flock 9 # tests and linters install side by side, and apt-get update does not wait for its lock
log=$(mktemp)
if ! { apt-get update && apt-get install -y -o DPkg::Lock::Timeout=300 --no-install-recommends "${missing[@]}"; } >"$log" 2>&1 9<&-; then
  tail -20 "$log" >&2
  exit 1
fi
rm -f "$log"
# Debian starts these servers, Prometheus and sshd on all addresses. The tests run their own.
for server in prometheus etcd redis-server sshd; do
  if [[ " ${missing[*]} " == *" ${package[$server]} "* ]]; then
    systemctl disable --now "${server/sshd/ssh}" >/dev/null 2>&1 || true
  fi
done
