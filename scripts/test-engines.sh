#!/usr/bin/env bash
# test-engines.sh [FLAG…]: runs netns-tests with current Docker and Podman, in the root file system of current-root.sh. It needs root.
#
# Flags go to the test binary: -test.run Podman -test.v. WEAVE_BIN is the binary to test. NETNS_TESTS is the compiled netns-tests, if it
# exists already.
set -euo pipefail
GO=${GO:-go}
cd "$(dirname "$0")/.."
cache=${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/weave
root=$(scripts/current-root.sh)
netavark=$(scripts/old-netavark.sh) || echo "Going on without netavark 1.4; what needs it is skipped." >&2
proxies=$(scripts/proxies.sh) || echo "Going on without Traefik; what needs it is skipped." >&2
postgres=$(scripts/postgres.sh) || echo "Going on without PostgreSQL; what needs it is skipped." >&2

mkdir -p "$cache/releases"
tmp=$(mktemp -d "$cache/run.XXXXXX") # on a disk, as the engines' storage requires
trap 'rm -rf --one-file-system "$tmp"' EXIT
mkdir "$tmp/root" "$tmp/disk"
chmod 755 "$tmp"
chmod 1777 "$tmp/disk"
if [ -z "${NETNS_TESTS:-}" ]; then
  NETNS_TESTS=$tmp/tests
  CGO_ENABLED=0 "$GO" test -c -vet=off -trimpath -o "$NETNS_TESTS" ./netns-tests
fi

# The tests see only that root file system. Their writes to it go to an overlay in memory.
# shellcheck disable=SC2016 # for the inner shell
unshare --mount --propagation private bash -ec '
  lower=$1 tmp=$2 tree=$3 tests=$4 weave=$5 netavark=$6 proxies=$7 postgres=$8 root=$2/root
  shift 8
  mount -t tmpfs tmpfs "$root"
  mkdir "$root/upper" "$root/work" "$root/all"
  mount -t overlay -o "lowerdir=$lower,upperdir=$root/upper,workdir=$root/work" overlay "$root/all"
  cd "$root/all"
  mkdir -p weave old
  mount --rbind /proc proc
  mount --rbind /sys sys
  mount --rbind /dev dev
  mount -t tmpfs tmpfs run
  mount --bind "$tmp/disk" var/tmp
  mount --bind "$tree" weave
  mount -o remount,bind,ro weave
  mkdir -p run/bin root/.cache/weave/releases
  mount --bind "$tmp/../releases" root/.cache/weave/releases
  rm -f usr/bin/dpkg-query usr/bin/rpm # podman info would start them for versions that no test reads
  cp "$tests" opt/tests
  cp "$weave" opt/weave
  if [ -n "$netavark" ]; then
    mkdir -p opt/old-netavark
    mount --bind -o ro "$netavark" opt/old-netavark
  fi
  if [ -n "$proxies" ]; then
    mkdir -p opt/proxies
    mount --bind -o ro "$proxies" opt/proxies
  fi
  if [ -n "$postgres" ]; then
    mkdir -p opt/postgres
    mount --bind -o ro "$postgres" opt/postgres
  fi
  pivot_root . old
  cd /weave/netns-tests
  umount -l /old
  unset XDG_CACHE_HOME
  export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root TMPDIR=/tmp WEAVE_BIN=/opt/weave
  echo "Docker $(dockerd --version | cut -d" " -f3) $(podman --version)"
  exec /opt/tests "$@"' bash "$root" "$tmp" "$PWD" "$(realpath "$NETNS_TESTS")" "$(realpath "$WEAVE_BIN")" "$netavark" "$proxies" "$postgres" "$@"
