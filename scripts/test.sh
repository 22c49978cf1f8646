#!/usr/bin/env bash
# test.sh [AREA…]: runs areas of tests, by default the quick ones. The last line is "N passed, N failed, N skipped".
#
# The area "slow" stands for the others that CI runs, and --list prints the names of both kinds.
# RUN is a pattern for go test -run. test-area.sh runs each area.
set -uo pipefail
export GO=${GO:-go}
cd "$(dirname "$0")/.." || exit

quick="hosts units readme"
# Three areas run at once, the longest first. They wait as much as they compute. Guests and a crowd need the machine to themselves.
slow="docker kube podman older engines packages stories race long releases user" alone="kernel crowd"
onRequest="arm64 science"
case $* in
--list) echo "$quick $slow $alone" && exit ;;
"") stages=("$quick") ;;
slow) read -ra stages <<<"$alone" && stages=("$slow" "${stages[@]}") ;;
*) stages=("$*") ;;
esac
read -ra areas <<<"${stages[*]}"
for area in "${areas[@]}"; do
  if [[ " $quick $slow $alone $onRequest " != *" $area "* ]]; then
    echo "There is no area '$area'. The areas are: $quick (by default), $slow $alone (as 'slow'), $onRequest." >&2
    exit 2
  fi
done
runs() { [[ " ${stages[*]} " == *" $1 "* ]]; }

export PATH=$PATH:/usr/sbin:/sbin
export RAPID_SEED=1 # a fixed seed, so that property tests fail because of a change and not by chance; make fuzz picks new seeds
GOFLAGS="$("$GO" env GOFLAGS) -trimpath" # as make build has it, so that all builds and all clones share the build cache
export GOFLAGS CGO_ENABLED=0

fail() {
  echo "0 passed, 1 failed, 0 skipped"
  exit 1
}

# install installs programs. A user goes on without them.
install() {
  scripts/tools.sh "$@" && return
  [ "$(id -u)" -ne 0 ] || fail
  echo "Going on without; what needs them is skipped."
}

tmp=$(mktemp -d) || fail
trap 'rm -rf "$tmp"' EXIT
chmod 755 "$tmp"
export TEST_DIR=$tmp WEAVE_BIN=$tmp/weave NETNS_TESTS=$tmp/netns.test # see test-area.sh

install nft ip ping curl python3 jq tcpdump pytest-3 zsh fish groff wg-quick wireguard-go iperf3 tshark prometheus chromium-headless-shell \
  portmap busybox nsenter script iptables ipset etcd etcdctl pkill redis-server python3-redis
if { runs older || runs science; } && [ "$(id -u)" -eq 0 ]; then
  install dockerd docker docker-compose containerd podman runc newuidmap slirp4netns rootlesskit
fi
echo "Building weave and its tests …"
"$GO" build -o "$tmp/" ./scripts/testrun ./cmd/weave ./netns-tests/vm || fail
"$GO" test -c -vet=off -o "$NETNS_TESTS" ./netns-tests || fail
# cnitool calls CNI plugins as a runtime does. If it cannot be installed, its tests are skipped.
if GOBIN=$tmp "$GO" install github.com/containernetworking/cni/cnitool@v1.3.0; then
  export CNITOOL=$tmp/cnitool
fi
if runs packages || runs stories; then # before two lanes need it at once
  command -v nfpm >/dev/null || scripts/gotool.sh "${NFPM:?}" >/dev/null
fi

strict=false
[ "$(id -u)" -ne 0 ] || [ "${CI:-}" != true ] || strict=true # nothing prevents any test here
"$tmp/testrun" -no-skips=$strict -lanes 3 scripts/test-area.sh "${stages[@]}"
