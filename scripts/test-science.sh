#!/usr/bin/env bash
# test-science.sh [FLAG…]: runs the commands of examples/science in rootless Podman on two hosts.
#
# It needs no image registry: the base image is a Debian root file system with the page's packages, built once in the cache.
# Flags go to go test, such as -v. WEAVE_BIN is the binary to test.
set -euo pipefail
GO=${GO:-go}
cd "$(dirname "$0")/.."
if [ "$(id -u)" -ne 0 ]; then
  echo "The test's hosts need root: run make test-science as root." >&2
  exit 1
fi
scripts/tools.sh debootstrap unshare podman runc newuidmap slirp4netns curl
command -v ssh-keygen >/dev/null || { echo "ssh-keygen is missing: install openssh-client." >&2; exit 1; }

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
WEAVE_SCIENCE_IMAGE=$image CGO_ENABLED=0 "$GO" test -vet=off -count=1 -timeout 30m -tags science -run '^TestPodmanSciencePage$' "$@" ./netns-tests
