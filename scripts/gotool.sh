#!/usr/bin/env bash
# gotool.sh PATH@VERSION: installs a Go program into bin/ if it is missing, and prints its path.
set -euo pipefail
GO=${GO:-go}
cd "$(dirname "$0")/.."
path=${1%@*}
stamp="bin/${path##*/}-${1##*@}"
if [ ! -x "$stamp" ]; then
  mkdir -p bin
  echo "fetching $1 …" >&2
  GOBIN=$PWD/bin GOFLAGS= GOOS= GOARCH= "$GO" install "$1"
  mv "bin/${path##*/}" "$stamp"
fi
echo "$stamp"
