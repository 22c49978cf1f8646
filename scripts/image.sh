#!/usr/bin/env bash
# image.sh: builds a multi-architecture image of this commit, as the OCI archive dist/weave.oci.tar.
#
# OUT overrides the file, ARCHES the architectures. The image is named localhost/weave:VERSION and localhost/weave:latest, which
# packaging/kubernetes/weave.yaml uses.
set -euo pipefail
export GO=${GO:-go}
cd "$(dirname "$0")/.."
out=$(realpath -m "${OUT:-dist/weave.oci.tar}")
read -ra arches <<<"${ARCHES:-amd64 arm64}"
version=${VERSION:-$(scripts/version.sh)}
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || echo 0)}
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
programs=()
for arch in "${arches[@]}"; do
  CGO_ENABLED=0 GOOS=linux GOARCH=$arch GOAMD64=v1 GOARM64=v8.0 GOFLAGS=-buildvcs=false \
    make -s --no-print-directory build GO="$GO" BIN="$tmp/weave-$arch" VERSION="$version"
  programs+=("$arch=$tmp/weave-$arch")
done
mkdir -p "$(dirname "$out")"
scripts/notices.sh >"$tmp/copyright"
CGO_ENABLED=0 "$GO" run -trimpath ./packaging/ociimage -version "$version" -notices "$tmp/copyright" -name localhost/weave:latest -o "$out" "${programs[@]}"
echo "$out: localhost/weave:latest for ${arches[*]}"
