#!/usr/bin/env bash
# proxies.sh: prints a directory with traefik, prometheus and caddy, and fills it in the cache once.
#
# Debian has no Traefik, so that comes from conda-forge. The others are only unpacked, because their packages would start servers.
set -euo pipefail
cd "$(dirname "$0")/.."
root=$(scripts/current-root.sh)
cache=${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/weave/engines
dir=$cache/proxies
mkdir -p "$cache"
exec 9>"$dir.lock"
flock 9
if [ ! -d "$dir" ]; then
  command -v micromamba >/dev/null || { echo "Traefik comes from conda-forge: install micromamba." >&2 && exit 1; }
  tmp=$(mktemp -d "$cache/fetch.XXXXXX")
  trap 'rm -rf "$tmp"' EXIT
  micromamba create -y -q -p "$tmp/conda" --override-channels -c conda-forge traefik >&2
  cd "$tmp"
  mkdir -p lists/partial bin
  # They run with the libraries of that root file system, so they come from its release.
  apt=(-qq -o "Dir::State::Lists=$tmp/lists" -o "Dir::Cache=$tmp" -o "Dir::Etc::SourceList=$root/etc/apt/sources.list" -o Dir::Etc::SourceParts=-
    -o "Dir::Etc::TrustedParts=$root/etc/apt/trusted.gpg.d" -o APT::Sandbox::User=root)
  apt-get "${apt[@]}" update >&2
  apt-get "${apt[@]}" download prometheus caddy >&2
  for deb in ./*.deb; do
    dpkg-deb -x "$deb" unpacked
  done
  cp conda/bin/traefik unpacked/usr/bin/{prometheus,caddy} bin
  mv bin "$dir"
fi
echo "$dir"
