#!/usr/bin/env bash
# gotool.sh PATH@VERSION: prints the path of a Go program, and builds it into the cache once.
set -euo pipefail
GO=${GO:-go}
path=${1%@*}
name=${path##*/}
dir=${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/weave/tools/$name-${1##*@}-$("$GO" env GOVERSION) # a linter knows only the Go that built it
mkdir -p "$dir"
exec 9>"$dir/lock"
flock 9
if [ ! -x "$dir/$name" ]; then
  echo "Building $1, once …" >&2
  # With weave's flags, the standard library is compiled only once.
  GOBIN=$dir/new CGO_ENABLED=0 GOFLAGS=-trimpath GOOS= GOARCH= "$GO" install -ldflags '-s -w' "$1"
  mv "$dir/new/$name" "$dir"
fi
echo "$dir/$name"
