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
  systemd systemd-sysv dbus-user-session libpam-systemd udev apparmor rpm \
  busybox-static iproute2 iptables nftables iputils-ping procps curl jq tcpdump iperf3 ufw firewalld dnsmasq-base keepalived avahi-daemon avahi-utils >&2
# Tests start the firewalls and servers themselves.
find "$dir/$suite/etc/systemd/system" \( -lname '*/firewalld.service' -o -lname '*/ufw.service' -o -lname '*/keepalived.service' -o -lname '*/avahi-daemon.*' \) -delete

# Debian's build of Docker's client needs four times as long to start as conda-forge's, and the tests start it thousands of times.
client=$dir/$suite/usr/local/bin/docker
if [ ! -e "$client" ] && command -v micromamba >/dev/null; then
  major=$(chroot "$dir/$suite" /usr/bin/docker --version | sed -E 's/^Docker version ([0-9]+).*/\1/')
  if micromamba create -y -q -p "$dir/client" --override-channels -c conda-forge "docker-cli=$major" >&2; then
    install "$dir/client/bin/docker" "$client"
  else
    echo "Going on with Debian's client of Docker: the tests take longer." >&2
  fi
  rm -rf "$dir/client"
fi

# Debian's build of Podman spends half of each command on a table of characters' widths. Podman's own dependencies lack that table, so the
# same release is built from its source, with the features that the tests use.
podman=$dir/$suite/usr/bin/podman
if [ ! -e "$podman.debian" ]; then
  version=$(chroot "$dir/$suite" dpkg-query -W podman | cut -f2 | grep -oE '^[0-9.]+')
  echo "Building Podman $version: some minutes, once …" >&2
  if scripts/tools.sh gcc pkg-config libseccomp-dev libsqlite3-dev libsystemd-dev >&2 &&
    GOBIN=$dir/podman CGO_ENABLED=1 GOFLAGS=-trimpath GOOS='' GOARCH='' "${GO:-go}" install -ldflags '-s -w' \
      -tags apparmor,seccomp,systemd,libsqlite3,containers_image_openpgp,exclude_graphdriver_btrfs \
      "github.com/containers/podman/v${version%%.*}/cmd/podman@v$version" >&2; then
    mv --backup --suffix=.debian "$dir/podman/podman" "$podman"
    rmdir "$dir/podman"
  else
    echo "Going on with Debian's Podman: the tests take longer." >&2
  fi
fi
echo "$dir/$suite"
