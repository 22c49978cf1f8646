#!/usr/bin/env bash
# test-arm64.sh: tests the arm64 build on this machine, under QEMU's user-mode emulation. It needs root, and prints the events of
# `go test -json`. WEAVE_BIN is the native binary.
#
# It runs go vet, and the unit tests that depend on the processor: ciphers, wire formats, frames and memory-mapped files. Then an arm64 host and
# a native host form an encrypted connection, and one pings the other through the network. Both hosts are rootless, because the emulation
# lacks system calls that weave needs as root.
set -euo pipefail
GO=${GO:-go}
cd "$(dirname "$0")/.."
scripts/tools.sh qemu-aarch64-static unshare setpriv ip
emulator=$(command -v qemu-aarch64-static)
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
chmod 755 "$tmp"
GOARCH=arm64 make -s --no-print-directory build GO="$GO" BIN="$tmp/weave-arm64"
cp "$WEAVE_BIN" "$tmp/weave"
install -d -m 700 -o 65534 -g 65534 "$tmp/home"

GOARCH=arm64 CGO_ENABLED=0 "$GO" vet ./...
GOARCH=arm64 CGO_ENABLED=0 "$GO" test -exec "$emulator" -vet=off -json -count=1 -timeout 20m \
  ./peer/session/... ./peer/wire ./stack ./stack/filter ./internal/store

# shellcheck disable=SC2016 # for the inner shells
unshare --net --mount --propagation private bash -ec '
  ip link set lo up
  mkdir "$1/dev"
  mount -t tmpfs tmpfs "$1/dev"
  mknod "$1/dev/tun" c 10 200
  chmod 666 "$1/dev/tun"
  mount --bind "$1/dev/tun" /dev/net/tun
  exec setpriv --reuid=65534 --regid=65534 --clear-groups env HOME="$1/home" bash -ec "$3" bash "$1" "$2"' bash "$tmp" "$emulator" '
  cd "$HOME"
  echo "a password" >password
  arm() { WEAVE_STATE_DIR=$HOME/arm WEAVE_RUN_DIR=$HOME/arm/run "$@"; }
  own() { WEAVE_STATE_DIR=$HOME/own WEAVE_RUN_DIR=$HOME/own/run "$@"; }
  options="--foreground --password-file password --runtime none --http-addr= --status-addr="
  arm "$2" "$1/weave-arm64" launch $options --port 6783 2>arm.log &
  own "$1/weave" launch $options --port 6793 127.0.0.1:6783 2>own.log &
  trap "own $1/weave stop; arm $1/weave stop; wait" EXIT
  for try in {1..60}; do
    if own "$1/weave" status connections 2>/dev/null | grep -q "established encrypted"; then break; fi
    sleep 0.5
  done
  address=$(arm "$2" "$1/weave-arm64" expose --wait 1m) || { cat arm.log own.log; exit 1; }
  own "$1/weave" expose --wait 1m >own.address
  own "$1/weave" ping -c 3 "${address%%/*}" || { cat arm.log own.log; exit 1; }
  own "$1/weave" status connections | grep "established encrypted"' >&2
echo '{"Action":"pass","Package":"scripts/test-arm64.sh","Test":"an arm64 host and a native one reach each other"}'
