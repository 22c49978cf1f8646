#!/usr/bin/env bash
# version.sh: prints the package version, derived from git. Both dpkg and rpm sort the version of a later commit higher.
set -euo pipefail
cd "$(dirname "$0")/.."
described=$(git describe --tags --match 'v[0-9]*' --dirty=+dirty 2>/dev/null || true)
if [ -n "$described" ]; then # v1.2.3-rc1-5-gabcdef0 is 1.2.3~rc1+5.gabcdef0
  sed -E 's/^v//; s/-([0-9]+)-(g[0-9a-f]+)/+\1.\2/; s/-/~/g' <<<"$described"
  exit
fi
next=$(sed -n 's/^var Version = "\(.*\)-dev"$/\1/p' internal/api/version.go)
commit=$(TZ=UTC git log -1 --date=format-local:%Y%m%d%H%M%S --format=%cd.%h --abbrev=7 2>/dev/null || echo dev)
[ "$commit" = dev ] || [ -z "$(git status --porcelain --untracked-files=no)" ] || commit+=.dirty
echo "$next~$commit"
