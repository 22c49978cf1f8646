#!/usr/bin/env bash
# apidiff.sh COMMIT: fails if a package outside internal has changed incompatibly since a commit, or is gone. It prints nothing otherwise.
#
# apidiff follows an alias only within its package. It reports a renamed type where another package's declarations use that type.
set -euo pipefail
commit=${1:?which commit? For example: scripts/apidiff.sh fd5467e3}
version=v0.0.0-20261211212107-2c960c75c82f
GO=${GO:-go}
cd "$(dirname "$0")/.."
if ! hash=$(git rev-parse --quiet --verify "$commit^{commit}"); then
  echo "commit $commit is not in this clone: git fetch --unshallow" >&2
  exit 1
fi
PATH=$("$GO" env GOROOT)/bin:$PATH # apidiff runs go
GOFLAGS="$("$GO" env GOFLAGS) -trimpath -buildvcs=false"
export CGO_ENABLED=0 GOFLAGS # as weave is built, so that both share the build cache
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# quietly runs a command, and shows its standard error only if it fails.
quietly() {
  "$@" 2>"$work/stderr" && return
  sed '/^Ignoring internal package /d' "$work/stderr" >&2
  return 1
}

# export_commit FILE writes the commit's export data.
export_commit() (
  mkdir "$work/tree"
  git archive "$hash" | tar -x -C "$work/tree"
  cd "$work/tree"
  GOFLAGS+=" -tags=remote" # as in release.sh
  quietly scripts/module.sh "$module" # apidiff identifies a type by its import path
  # Programs cannot be imported, so they may change or move.
  quietly "$GO" list -f '{{if eq .Name "main"}}{{.Dir}}{{end}}' ./... | while read -r dir; do
    rm "$dir"/*.go
  done
  quietly "$apidiff" -m -w "$1.$$" .
  mv "$1.$$" "$1"
)

apidiff=$(quietly scripts/gotool.sh "golang.org/x/exp/cmd/apidiff@$version")
module=$("$GO" list -m)
cache=${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/weave/apidiff
key=$(echo "$version $module $("$GO" env GOVERSION GOOS GOARCH)" | sha256sum)
old=$cache/${hash:0:12}-${key:0:12}
if [ ! -f "$old" ]; then
  mkdir -p "$cache"
  export_commit "$old"
fi

# Each side has its own versions of the dependencies. apidiff compares their types by name, except for the members of embedded types.
# The lines about their methods begin with a domain, and are dropped. Their fields count as those of the embedding struct.
changes=$(quietly "$apidiff" -m -incompatible "$old" . | sed -E '\|^- [[:alnum:]-]+\.[[:alnum:].-]+/|d' | sort -u)
if [ -n "$changes" ]; then
  echo "$changes"
  echo "these changes break importers of $commit: use a new name, and keep the old one as a forward in the package's deprecated.go"
  exit 1
fi
