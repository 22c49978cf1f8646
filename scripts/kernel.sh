#!/usr/bin/env bash
# kernel.sh: prints the path of a User Mode Linux with the features of a server's kernel, and builds it into the cache once.
#
# Debian's own build lacks WireGuard and most of nftables. The source is that of the release in current-root.sh.
set -euo pipefail
cd "$(dirname "$0")/.."
config=$PWD/netns-tests/vm/kernel.config
cache=${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/weave/kernel
kernel=$cache/linux-$(grep ^CONFIG "$config" | sha256sum | cut -c1-12)
mkdir -p "$cache"
exec 9>"$cache/lock"
flock 9
if [ ! -x "$kernel" ]; then
  scripts/tools.sh gcc flex bison bc xz >&2
  root=$(scripts/current-root.sh)
  echo "Building $kernel: ten minutes on two processors, once …" >&2
  tmp=$(mktemp -d "$cache/build.XXXXXX")
  trap 'rm -rf "$tmp"' EXIT
  mkdir -p "$tmp/lists/partial" "$tmp/source"
  cd "$tmp"
  # The root's package sources and keys, with lists that are current.
  apt=(-qq -o "Dir::Etc::SourceList=$root/etc/apt/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::Etc::TrustedParts=$root/etc/apt/trusted.gpg.d"
    -o "Dir::State::Lists=$tmp/lists" -o "Dir::Cache=$tmp" -o APT::Sandbox::User=root)
  apt-get "${apt[@]}" update >&2
  apt-get "${apt[@]}" download "$(apt-cache "${apt[@]:1}" depends linux-source | awk '$1 == "Depends:" { print $2; exit }')" >&2
  dpkg-deb --fsys-tarfile linux-source-*.deb | tar -xO --wildcards './usr/src/linux-source-*.tar.xz' |
    tar -xJ -C source --strip-components=1
  unset MAKEFLAGS # of make test
  make -s -C source ARCH=um KCONFIG_ALLCONFIG="$config" allnoconfig >&2
  if grep ^CONFIG "$config" | grep -vxFf source/.config >&2; then
    echo "This kernel does not take the options above: correct netns-tests/vm/kernel.config." >&2
    exit 1
  fi
  make -s -C source ARCH=um -j"$(nproc)" linux >&2
  mv source/linux "$kernel"
fi
echo "$kernel"
