#!/usr/bin/env bash
# packages.sh: builds the packages of this commit into dist/. The same commit and version of nfpm give the same bytes.
#
# It builds for this machine's architecture, or with ALL=yes for amd64 and arm64. ARCHES lists the architectures instead. OUT replaces dist.
# FAST=yes compresses as little as each format allows, for tests. VERSION and REVISION replace the results of version.sh.
# REGISTRY replaces localhost in the name of the image, which the manifest weave.yaml runs.
set -euo pipefail
export GO=${GO:-go} LC_ALL=C TZ=UTC
cd "$(dirname "$0")/.."
umask 022
out=$(realpath -m "${OUT:-dist}")
host=$("$GO" env GOHOSTARCH)
case ${ALL:-no} in
no) default=$host ;;
yes) default="amd64 arm64" ;;
*) echo "ALL is yes or no, not \"$ALL\"" >&2 && exit 1 ;;
esac
read -ra arches <<<"${ARCHES:-$default}"
level=9 deb_compression=gzip rpm_compression=gzip
[ "${FAST:-no}" != yes ] || level=1 deb_compression=none rpm_compression=gzip:1
progress() { printf '[%3d s] %s\n' $SECONDS "$*"; }
if ! nfpm=$(command -v nfpm); then
  NFPM=${NFPM:-$(sed -n 's/^NFPM := //p' Makefile)}
  progress "nfpm is not installed: using $NFPM, which is compiled once"
  nfpm=$(scripts/gotool.sh "$NFPM")
fi
version=${VERSION:-$(scripts/version.sh)}
image=${REGISTRY:-localhost}/weave:${version//[~+]/-}
revision=${REVISION:-$(scripts/version.sh revision)}
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || echo 0)}
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
rm -rf "$out"
mkdir -p "$out"

build() { # architecture, file
  CGO_ENABLED=0 GOOS=linux GOARCH=$1 GOAMD64=v1 GOARM64=v8.0 GOFLAGS=-buildvcs=false \
    make -s --no-print-directory build GO="$GO" BIN="$2" VERSION="$version"
}

# config prints nfpm's configuration for a package of all files in a tree, with their modes.
config() { # architecture, tree, stage
  cat <<END
name: weave
arch: $1
version: "$version"
release: "$revision"
version_schema: none
section: net
priority: optional
maintainer: weave <packages@weave.example>
description: |
  Container network that joins hosts into one Ethernet switch
  One program on each host joins containers on any number of hosts as if they
  were plugged into one switch: no controller, no store, no kernel module.
deb:
  compression: $deb_compression
rpm:
  compression: $rpm_compression
  buildhost: weave.example
  group: System Environment/Daemons
scripts:
  preinstall: $3/scripts/preinstall.sh
  postinstall: $3/scripts/postinstall.sh
  preremove: $3/scripts/preremove.sh
  postremove: $3/scripts/postremove.sh
contents:
END
  (cd "$2" && find . -type f -printf '%m %P\n' | sort -k 2) | while read -r mode file; do
    type=
    [ "$file" != etc/weave/weave.conf ] || type="type: config|noreplace, packager: rpm, " # for the .deb, postinstall.sh creates it
    echo "  - {src: $2/$file, dst: /$file, ${type}file_info: {mode: 0$mode, owner: root, group: root}}"
  done
  (cd "$2" && find . -type l -printf '  - {src: %l, dst: /%P, type: symlink}\n' | sort)
}

export RUNNABLE=$tmp/weave-$host # prints the manual page and the completions for all architectures
progress "$host: compiling weave $version"
build "$host" "$RUNNABLE"
CGO_ENABLED=0 "$GO" build -trimpath -o "$tmp/ociimage" ./packaging/ociimage
for arch in "${arches[@]}"; do
  name=weave-$version-linux-$arch
  stage=$tmp/$arch/$name
  if [ "$arch" != "$host" ]; then
    progress "$arch: compiling weave $version"
    build "$arch" "$tmp/weave-$arch"
  fi
  progress "$arch: archive"
  scripts/stage.sh "$tmp/weave-$arch" "$stage"
  find "$stage" -exec touch -hd "@$SOURCE_DATE_EPOCH" {} +
  tar -C "$tmp/$arch" --format=ustar --sort=name --owner=0 --group=0 --numeric-owner -c "$name" | gzip -$level -n >"$out/$name.tar.gz"

  for kind in deb rpm; do # Debian and Fedora keep zsh's completions in different places
    progress "$arch: .$kind"
    tree=$tmp/$arch/$kind
    zsh=/usr/share/zsh/site-functions
    [ $kind = rpm ] || zsh=/usr/share/zsh/vendor-completions
    DESTDIR=$tree PREFIX=/usr ZSHDIR=$zsh "$stage/install.sh" install
    gzip -9n "$tree/usr/share/man/man1/weave.1"
    find "$tree" -exec touch -hd "@$SOURCE_DATE_EPOCH" {} +
    sed -i 's|@bindir@|/usr/bin|g' "$stage"/scripts/*.sh
    config "$arch" "$tree" "$stage" >"$tmp/$kind.yaml"
    "$nfpm" package --config "$tmp/$kind.yaml" --packager $kind --target "$out/" >/dev/null
  done
  progress "$arch: OCI image"
  "$tmp/ociimage" -arch "$arch" -version "$version" -name "$image" -notices "$stage/copyright" -level $level -o "$out/$name.oci.tar" "$tmp/weave-$arch"
  {
    echo "weave $version for $arch: files"
    (cd "$tree" && find . ! -type d -printf '%M %9s /%P\n' | sort -k 3)
    echo
    echo "weave $version for $arch: modules in the program"
    "$GO" version -m "$tmp/weave-$arch" | awk '$1 == "dep" || $1 == "=>" { print $2, $3, $4 }'
    echo
  } >>"$out/weave-$version-contents.txt"
done
sed "s|image: localhost/weave:latest|image: $image|" packaging/kubernetes/weave.yaml >"$out/weave.yaml"
progress "done: $out"
(cd "$out" && sha256sum -- * >SHA256SUMS && ls -l)
