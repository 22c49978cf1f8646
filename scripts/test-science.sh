#!/usr/bin/env bash
# test-science.sh [FLAG…]: runs the commands of examples/science in rootless Podman on two hosts.
#
# It needs no image registry: the base image is a Debian root file system with the page's packages, built once in the cache.
# It needs root. Flags go to NETNS_TESTS, the compiled netns-tests. WEAVE_BIN is the binary to test.
set -euo pipefail
cd "$(dirname "$0")/.."
scripts/tools.sh debootstrap unshare ssh-keygen

suite=$(sed -n 's/^FROM .*debian://p' examples/science/Containerfile)
read -ra packages < <(sed -n '/^RUN apt-get update/{n;p}' examples/science/Containerfile)
root=${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/weave/science/$suite
scripts/debian-root.sh "$suite" "$root" "${packages[@]}"

# The image has no package sources, so apt-get only confirms that the packages are installed.
image=$(mktemp /var/tmp/weave-science.XXXXXX.tar)
trap 'rm -f "$image"' EXIT
chmod 644 "$image"
tar -C "$root" -cf "$image" --numeric-owner --exclude='./dev/*' --exclude='./etc/apt/sources.list*' --exclude='./var/lib/apt/lists/*' \
  --exclude='./usr/share/doc/*' .
cd netns-tests
WEAVE_SCIENCE_IMAGE=$image "$NETNS_TESTS" "$@"
