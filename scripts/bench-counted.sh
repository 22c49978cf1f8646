#!/usr/bin/env bash
# bench-counted.sh KERNEL: runs the bench on a kernel of debian-kernel.sh, in a guest whose clock counts instructions. It needs root.
#
# It compares the encrypted kernel paths with user space, also on a machine whose own kernel lacks them. WEAVE_BIN is the program.
set -euo pipefail
GO=${GO:-go}
cd "$(dirname "$0")/.."
scripts/tools.sh nft iperf3
kernel=$(scripts/debian-kernel.sh "$1")
export CGO_ENABLED=0
"$GO" build -trimpath -o bin/bench/ ./netns-tests/vm
"$GO" build -C bench -trimpath -o ../bin/bench/ .

# IPsec without the offload comes first, because a loaded module serves all contenders.
bin/bench/vm -count -kernel "$kernel" env WEAVE_BIN="$WEAVE_BIN" sh -ec '
  bench() { bin/bench/bench -rounds 1 -seconds 1 "$@"; }
  bench -underlays V1500,N1500 -work tcp1 -contenders weave-ipsec-plain
  bench -underlays V1500 -work tcp1 -contenders weave,weave-ipsec
  bench -underlays N1500 -work tcp1,rr -contenders weave,weave-fastdp,weave-ipsec,weave-wireguard,weave-chacha20'
