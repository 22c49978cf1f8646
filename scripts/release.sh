#!/usr/bin/env bash
# release.sh COMMIT OUT: builds weave at an earlier commit, for the tests that run it in one network with the current version.
set -euo pipefail
commit=$1
out=$2
cd "$(dirname "$0")/.."
if ! git cat-file -e "$commit^{tree}" 2>/dev/null; then
  echo "commit $commit is not in this clone: git fetch --unshallow" >&2
  exit 1
fi
tree=$(mktemp -d)
trap 'rm -rf "$tree"' EXIT
git archive "$commit" | tar -x -C "$tree"
# The extracted tree has no git history for -buildvcs to read.
CGO_ENABLED=0 ${GO:-go} build -C "$tree" -buildvcs=false -tags remote -o "$out" ./cmd/weave
