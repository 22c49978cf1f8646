#!/usr/bin/env bash
# release.sh COMMIT: prints the path of weave as of an earlier commit, and builds it into the cache once. Tests run it beside this version.
set -euo pipefail
commit=$1
cd "$(dirname "$0")/.."
cache=${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/weave/releases
program=$cache/weave-$commit
mkdir -p "$cache"
exec 9>"$cache/lock"
flock 9
if [ ! -x "$program" ]; then
  if ! git cat-file -e "$commit^{tree}" 2>/dev/null; then
    echo "commit $commit is not in this clone: git fetch --unshallow" >&2
    exit 1
  fi
  tree=$(mktemp -d)
  trap 'rm -rf "$tree"' EXIT
  git archive "$commit" | tar -x -C "$tree"
  # The extracted tree has no git history for -buildvcs to read.
  CGO_ENABLED=0 "${GO:-go}" build -C "$tree" -trimpath -buildvcs=false -tags remote -o "$program.new" ./cmd/weave
  mv "$program.new" "$program"
fi
echo "$program"
