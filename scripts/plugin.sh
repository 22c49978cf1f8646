#!/usr/bin/env bash
# plugin.sh: builds this commit as a Docker managed plugin, one directory per architecture in dist/plugin, for 'docker plugin create'. It
# needs no Docker. The output is reproducible.
#
# OUT overrides the directory, ARCHES the architectures. PROGRAM is an existing binary to use instead of building one; ARCHES must then
# name only its architecture. NOTICES is a file with the output of notices.sh. With both, Go is not needed.
set -euo pipefail
export GO=${GO:-go}
cd "$(dirname "$0")/.."
umask 022
out=$(realpath -m "${OUT:-dist/plugin}")
read -ra arches <<<"${ARCHES:-amd64 arm64}"
version=${VERSION:-$(scripts/version.sh)}
epoch=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || echo 0)}
notices=$(if [ -n "${NOTICES:-}" ]; then cat "$NOTICES"; else scripts/notices.sh; fi)
for arch in "${arches[@]}"; do
  dir=$out/$arch
  rm -rf "$dir"
  mkdir -p "$dir/rootfs/etc" "$dir/rootfs/run/docker/plugins" "$dir/rootfs/usr/share/doc/weave"
  printf '%s\n' "$notices" >"$dir/rootfs/usr/share/doc/weave/copyright"
  cp packaging/plugin/config.json "$dir"
  if [ -n "${PROGRAM:-}" ]; then
    install -m 755 "$PROGRAM" "$dir/rootfs/weave"
  else
    CGO_ENABLED=0 GOOS=linux GOARCH=$arch GOAMD64=v1 GOARM64=v8.0 GOFLAGS=-buildvcs=false \
      make -s --no-print-directory build GO="$GO" BIN="$dir/rootfs/weave" VERSION="$version"
  fi
  find "$dir" -exec touch -hd "@$epoch" {} +
  echo "docker plugin create weave/net $dir"
done
