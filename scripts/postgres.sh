#!/usr/bin/env bash
# postgres.sh: prints a directory with PostgreSQL and the libraries that current-root.sh lacks for it, and fills it in the cache once.
#
# The packages are only unpacked, because they would create a user and a database in the root file system of all tests.
set -euo pipefail
cd "$(dirname "$0")/.."
root=$(scripts/current-root.sh)
cache=${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/weave/engines
dir=$cache/postgres
mkdir -p "$cache"
exec 9>"$dir.lock"
flock 9
if [ ! -d "$dir" ]; then
  tmp=$(mktemp -d "$cache/fetch.XXXXXX")
  trap 'rm -rf "$tmp"' EXIT
  cd "$tmp"
  mkdir -p lists/partial archives/partial
  apt=(-qq -o "Dir::State::Lists=$tmp/lists" -o "Dir::Cache=$tmp" -o "Dir::Etc::SourceList=$root/etc/apt/sources.list" -o Dir::Etc::SourceParts=-
    -o "Dir::Etc::TrustedParts=$root/etc/apt/trusted.gpg.d" -o "Dir::State::Status=$root/var/lib/dpkg/status" -o APT::Sandbox::User=root)
  apt-get "${apt[@]}" update >&2
  apt-get "${apt[@]}" install --download-only --no-install-recommends postgresql >&2
  for deb in archives/*.deb; do
    dpkg-deb -x "$deb" unpacked
  done
  mv unpacked "$dir"
fi
echo "$dir"
