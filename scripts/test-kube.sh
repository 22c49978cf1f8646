#!/usr/bin/env bash
# test-kube.sh [FLAG…]: tests weave as the network of a real Kubernetes cluster, whose nodes are namespaces on this machine.
#
# It needs root, and kubernetes.sh gets Kubernetes. Flags go to the test binary: -test.run TestAddon -test.v. WEAVE_IMAGE is an image to
# test, or WEAVE_BIN a static binary to build one from.
set -euo pipefail
export GO=${GO:-go}
cd "$(dirname "$0")/.."
scripts/tools.sh containerd runc busybox nsenter iptables nft ip ping portmap pkill >&2
WEAVE_KUBERNETES=$(scripts/kubernetes.sh)
export WEAVE_KUBERNETES

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
chmod 755 "$tmp"
if [ -z "${WEAVE_IMAGE:-}" ]; then
  WEAVE_IMAGE=$tmp/weave.oci.tar arch=$("$GO" env GOHOSTARCH)
  if [ -n "${WEAVE_BIN:-}" ]; then
    SOURCE_DATE_EPOCH=0 "$GO" run ./packaging/ociimage -version test -level 1 -name localhost/weave:latest -o "$WEAVE_IMAGE" "$arch=$WEAVE_BIN" >&2
  else
    OUT=$WEAVE_IMAGE ARCHES=$arch scripts/image.sh >&2
  fi
fi
export WEAVE_IMAGE WEAVE_BIN=/bin/true # the tests run the binary in the image
CGO_ENABLED=0 "$GO" test -c -vet=off -o "$tmp/tests" ./netns-tests/kube
cd netns-tests/kube
"$tmp/tests" -area=kube "$@"
