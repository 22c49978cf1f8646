#!/usr/bin/env bash
# test-engines.sh [FLAG…]: tests with the Docker and Podman of another Debian release. It compares their commands with and without weave,
# and tests the networks of both.
#
# SUITE names the release (default forky). ROOT is an existing root file system with engines, used instead of building one in the cache.
# Flags go to the test binary: -run Podman, -v. WEAVE_BIN is the binary to test. JSON=yes prints events instead of a summary.
set -euo pipefail
GO=${GO:-go}
cd "$(dirname "$0")/.."
if [ "$(id -u)" -ne 0 ]; then
  echo "Container engines need root: run make test-engines as root." >&2
  exit 1
fi
suite=${SUITE:-forky}
cache=${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/weave
root=$(scripts/current-root.sh)

mkdir -p "$cache"
tmp=$(mktemp -d "$cache/run.XXXXXX") # on a disk, as the engines' storage requires
trap 'rm -rf --one-file-system "$tmp"' EXIT
mkdir "$tmp/root" "$tmp/disk"
chmod 755 "$tmp"
chmod 1777 "$tmp/disk"
"$GO" build -o "$tmp/testsummary" ./scripts/testsummary
CGO_ENABLED=0 "$GO" test -c -vet=off -o "$tmp/tests" ./netns-tests
cp "$WEAVE_BIN" "$tmp/weave"

# The tests see only that root file system. Their writes to it go to an overlay in memory.
inside() {
  # shellcheck disable=SC2016 # for the inner shell
  unshare --mount --propagation private bash -ec '
    lower=$1 tmp=$2 tree=$3 root=$2/root
    shift 3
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
    mkdir run/bin
    cp "$tmp/tests" "$tmp/weave" opt
    pivot_root . old
    cd /weave/netns-tests
    umount -l /old
    export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root TMPDIR=/tmp WEAVE_BIN=/opt/weave WEAVE_ROUND=all
    echo "Docker $(dockerd --version | cut -d" " -f3) $(podman --version)" >&2
    exec /opt/tests "$@"' bash "$root" "$tmp" "$PWD" "$@"
}
flags=(-test.v=test2json -test.run='Round|DockerSwarm|DockerNetworks|PodmanNetworks|PodmanLabel|PodmanLaunch')
for f in "$@"; do flags+=("${f/#-/-test.}"); done
shown() { if [ "${JSON:-}" = yes ]; then cat; else "$tmp/testsummary" -no-skips netns-tests; fi; }
inside "${flags[@]}" | "$GO" tool test2json -t -p "${PACKAGE:-netns-tests/$suite}" | shown
