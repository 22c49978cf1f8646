#!/usr/bin/env bash
# test.sh [AREA…]: runs areas of tests, by default the quick ones. The last line is "N passed, N failed, N skipped".
#
# "gate" stands for the areas that CI runs, "slow" for those without the quick ones, and "repeats" for the rest. --list only prints them.
# RUN is a pattern for go test -run. LEDGER is a file for testrun -ledger. test-area.sh runs each area.
set -uo pipefail
export GO=${GO:-go}
cd "$(dirname "$0")/.." || exit

quick="hosts units"
# Three areas run at once. They wait as much as they compute. Guests and a crowd need the machine to themselves.
# The order keeps kube and docker from long, whose many daemons would make them miss deadlines and poll for longer.
# Short areas come last, so that the lanes end together.
slow="packages stories long releases engines kube docker podman race older readme user" alone=(crowd kernel)
repeats="arm64 science further race-rest"
list=no
[ "${1:-}" != --list ] || { list=yes && shift; }
case $* in
"") stages=("$quick") ;;
slow) stages=("$slow" "${alone[@]}") ;;
gate) stages=("$quick" "$slow" "${alone[@]}") ;;
repeats) stages=("$repeats") ;;
*) stages=("$*") ;;
esac
read -ra areas <<<"${stages[*]}"
for area in "${areas[@]}"; do
  if [[ " $quick $slow ${alone[*]} $repeats " != *" $area "* ]]; then
    printf '%s\n' "There is no area '$area'. Name areas, or just one of their groups:" \
      "  the default: $quick" "  slow:        $slow ${alone[*]}" "  gate:        all of the above" "  repeats:     $repeats" >&2
    exit 2
  fi
done
[ $list = no ] || { echo "${areas[*]}" && exit; }
runs() { [[ " ${stages[*]} " == *" $1 "* ]]; }

export PATH=$PATH:/usr/sbin:/sbin
export RAPID_SEED=1 # a fixed seed, so that property tests fail because of a change and not by chance; make fuzz picks new seeds
GOFLAGS="$("$GO" env GOFLAGS) -trimpath" # as make build has it, so that all builds and all clones share the build cache
export GOFLAGS CGO_ENABLED=0
export GOGC=400 # saves a fifth of the processor time; hosts with systemd, clusters and guests run weave without it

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

tools=(nft ip ping curl python3 jq tcpdump groff wg-quick busybox nsenter script iptables ipset pkill) # small ones, of which none is a service
if runs long; then
  tools+=(portmap iperf3 zsh fish tshark chromium-headless-shell prometheus etcd etcdctl redis-server python3-redis pytest-3 sshd ssh-keygen)
fi
if { runs older || runs further || runs science; } && [ "$(id -u)" -eq 0 ]; then
  tools+=(portmap dockerd docker docker-compose containerd podman runc newuidmap slirp4netns rootlesskit)
fi
install "${tools[@]}"
echo "Building weave and its tests. The first build takes minutes …"
"$GO" build -o "$tmp/" ./scripts/testrun ./cmd/weave ./netns-tests/vm || fail
"$GO" test -c -vet=off -o "$NETNS_TESTS" ./netns-tests || fail
# cnitool calls CNI plugins as a runtime does. If it cannot be installed, its tests are skipped.
CNITOOL=$(scripts/gotool.sh github.com/containernetworking/cni/cnitool@v1.3.1)
export CNITOOL

strict=false
[ "$(id -u)" -ne 0 ] || [ "${CI:-}" != true ] || strict=true # nothing prevents any test here
"$tmp/testrun" -no-skips=$strict -lanes 3 -ledger "${LEDGER:-/dev/null}" scripts/test-area.sh "${stages[@]}"
