#!/usr/bin/env bash
# old-netavark.sh: prints a directory with netavark 1.4 and its aardvark-dns, and unpacks them into the cache once.
#
# That netavark cannot run plugins. Ubuntu 24.04 has it, and so has Debian 12, whose packages come from the mirror that this machine's apt uses.
set -euo pipefail
cache=${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/weave/engines
dir=$cache/old-netavark
mkdir -p "$cache"
exec 9>"$dir.lock"
flock 9
if [ ! -d "$dir" ]; then
  tmp=$(mktemp -d "$cache/fetch.XXXXXX")
  trap 'rm -rf "$tmp"' EXIT
  cd "$tmp"
  mkdir -p lists/partial
  # shellcheck disable=SC2016 # apt's own variables
  mirror=$(apt-get indextargets --format '$(REPO_URI) $(RELEASE)' 'Origin: Debian' 'Created-By: Packages' 2>/dev/null |
    awk '$2 !~ /-/ && !found++ { print $1 }')
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] ${mirror:-http://deb.debian.org/debian} bookworm main" >sources.list
  apt=(-qq -o "Dir::State::Lists=$tmp/lists" -o "Dir::Cache=$tmp" -o "Dir::Etc::SourceList=$tmp/sources.list" -o Dir::Etc::SourceParts=-
    -o APT::Sandbox::User=root)
  apt-get "${apt[@]}" update >&2
  apt-get "${apt[@]}" download netavark/bookworm aardvark-dns/bookworm >&2
  for deb in ./*.deb; do
    dpkg-deb -x "$deb" unpacked
  done
  mv unpacked/usr/lib/podman "$dir"
fi
echo "$dir"
