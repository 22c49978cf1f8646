#!/usr/bin/env bash
# debian-kernel.sh NAME: prints the directory of a Debian kernel for netns-tests/vm, and unpacks it into the cache once.
#
# NAME is stable for the kernel of this machine's release, a series that the release also has, such as 6.12, or testing for that of
# current-root.sh.
set -euo pipefail
cd "$(dirname "$0")/.."
cache=${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/weave/debian-kernels
kernel=$cache/${1:?usage: debian-kernel.sh stable|testing|SERIES}
PATH=$PATH:/usr/sbin:/sbin
scripts/tools.sh qemu-system-x86_64 modprobe xz >&2
mkdir -p "$cache"
exec 9>"$cache/lock"
flock 9
if [ ! -d "$kernel" ]; then
  tmp=$(mktemp -d "$cache/fetch.XXXXXX")
  trap 'rm -rf "$tmp"' EXIT
  mkdir -p "$tmp/lists/partial" "$tmp/kernel/usr/lib"
  apt=(-o "Dir::State::Lists=$tmp/lists" -o "Dir::Cache=$tmp" -o APT::Sandbox::User=root) meta=linux-image-amd64
  case $1 in
  stable) ;;
  testing)
    root=$(scripts/current-root.sh)
    apt+=(-o "Dir::Etc::SourceList=$root/etc/apt/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::Etc::TrustedParts=$root/etc/apt/trusted.gpg.d")
    ;;
  *) meta=linux-image-$1-amd64 ;;
  esac
  cd "$tmp"
  apt-get -qq "${apt[@]}" update >&2
  needs() { apt-cache "${apt[@]}" depends "$1" | awk '$1 == "Depends:" { print $2 }' | grep -E "^linux-($2)-"; }
  if ! image=$(needs "$meta" image); then
    echo "Debian has no package $meta here: name stable, testing or another series." >&2
    exit 1
  fi
  # shellcheck disable=SC2046 # newer releases split the image into several packages
  apt-get -qq "${apt[@]}" download "$image" $(needs "$image" 'base|binary|modules') >&2
  ln -s usr/lib kernel/lib
  for deb in ./*.deb; do # a guest needs few of the drivers, which are most of the package
    dpkg-deb --fsys-tarfile "$deb" | tar -x -C kernel --keep-directory-symlink --exclude='*/kernel/sound' \
      --exclude='*/kernel/drivers/'{gpu,media,scsi,infiniband,net/ethernet,net/wireless}
  done
  modules=(kernel/lib/modules/*)
  find "${modules[0]}" -name '*.ko.xz' \( -path '*/virtio*' -o -path '*/9p/*' -o -path '*/netfs/*' -o -path '*/overlayfs/*' \) -exec xz -d {} +
  depmod -b kernel "${modules[0]##*/}"
  [ -e "${modules[0]}/vmlinuz" ] || cp kernel/boot/vmlinuz-* "${modules[0]}/vmlinuz"
  mv kernel "$kernel"
fi
echo "$kernel"
