#!/usr/bin/env bash
# test.sh: every test of the project. The last line is "N passed, N failed, N skipped".
#
# As root the namespace tests run as root, and a smoke test runs once more as
# an ordinary user in a user namespace. As a user they run in a user namespace.
set -uo pipefail
GO=${GO:-go}
cd "$(dirname "$0")/.."
export PATH=$PATH:/usr/sbin:/sbin
export RAPID_SEED=1 # of property tests: a run fails by what was changed, not by chance; make fuzz draws new ones

if ! scripts/tools.sh nft ip ping curl python3 zsh fish groff; then
  [ "$(id -u)" -ne 0 ] || exit 1
  echo "Going on without; what needs them is skipped."
fi
# Container engines: their tests are root's alone.
if [ "$(id -u)" -eq 0 ] && ! scripts/tools.sh dockerd docker docker-compose containerd portmap podman runc newuidmap slirp4netns rootlesskit busybox nsenter script iptables; then
  [ "${CI:-}" != true ] || exit 1
  echo "Going on without container engines; their tests are skipped."
fi
tmp=$(mktemp -d) || exit 1
trap 'rm -rf "$tmp"' EXIT
chmod 755 "$tmp"

race=(-race)
cgo=1
module=$("$GO" list -m)
if ! command -v "${CC:-gcc}" >/dev/null && ! command -v cc >/dev/null; then
  echo "No C compiler: the tests run without the race detector. Install gcc to have it."
  race=()
  cgo=0
fi

# The summary is built first, so that a tree that does not compile is still reported readably.
"$GO" build -o "$tmp/testsummary" ./scripts/testsummary || exit 1
echo "Building weave …"
CGO_ENABLED=0 "$GO" build -o "$tmp/weave" ./cmd/weave || { echo "0 passed, 1 failed, 0 skipped"; exit 1; }
export WEAVE_BIN=$tmp/weave
# Built here, as the namespaces of the tests have no network to fetch modules from. Without it they say why they are skipped.
releases() {
  for release in $(sed -n 's/^\t[a-z]*Release *= "\(.*\)"$/\1/p' netns-tests/release_test.go); do
    scripts/release.sh "$release" "$tmp/weave-$release" || return
  done
}
left_out='^$'
if releases; then
  export WEAVE_RELEASES=$tmp
elif [ "$(git rev-parse --is-shallow-repository 2>/dev/null)" != false ]; then
  echo "There is no history here: the tests beside an earlier release are left out."
  left_out="TestReleasesShareANetwork|TestSegmentsBesideEarlierRelease|TestEngine.*Release"
fi

# What runtimes do by CNI, by hand. Where there is no module proxy, tests say that they are skipped.
if GOBIN=$tmp "$GO" install "$(sed -n 's/^const cnitool = "\(.*\)"$/\1/p' netns-tests/cni_test.go)"; then
  export CNITOOL=$tmp/cnitool
fi

# Podman has networks of others from 4.5 on. Where it is older, their tests run with the engines of Debian's next release.
newer='^$'
if [ "$(id -u)" -eq 0 ] && [ "$(printf '%s\n' 4.5 "$(podman --version 2>/dev/null | awk '{ print $3 }')" | sort -V | head -1)" != 4.5 ]; then
  newer='^TestPodmanNetworks'
fi
newer_engines() {
  [ "$newer" != '^$' ] || return 0
  PACKAGE=$module/netns-tests/newer JSON=yes scripts/test-engines.sh -run "$newer|OfComposeTiers" >"$tmp/newer.json"
  cat "$tmp/newer.json"
  if ! grep -q '"Action"' "$tmp/newer.json"; then # the engines could not be had
    echo "Tests of Podman's networks are left out: they need Podman 4.5, or a root file system with newer engines."
    [ "${CI:-}" != true ] || printf '{"Action":"%s","Package":"%s/netns-tests/newer"}\n' start "$module" fail "$module"
  fi
}

# make lint runs go vet, so that the tests need not.
# In these packages nothing can race: no goroutine is started there.
plain=(./internal/sim ./ipam ./policy)
mapfile -t others < <("$GO" list ./... | grep -Ev '/netns-tests|/(internal/sim|ipam|policy)$')
mapfile -t harness < <("$GO" list ./netns-tests/... | grep '/netns-tests/')
# Tests with real engines. They measure no time, so that others may run beside them.
engines='Engine|Docker|Podman|Proxy'
# named gives what a package's tests print another package's name, so that the summary tells passes apart.
named() { sed 's#"Package":"'"$module"'/netns-tests"#"Package":"'"$module/$1"'"#'; }
netns() { CGO_ENABLED=$cgo "$GO" test -vet=off "${race[@]}" -count=1 -timeout 35m -json ./netns-tests "$@"; }
# The daemons themselves under the race detector, where most of their goroutines have work; its reports fail the tests.
racing_daemons() {
  CGO_ENABLED=1 "$GO" build -race -o "$tmp/weave-race" ./cmd/weave || {
    printf '{"Action":"%s","Package":"%s/netns-tests-race"}\n' start "$module" fail "$module"
    return
  }
  WEAVE_BIN=$tmp/weave-race CGO_ENABLED=1 "$GO" test -vet=off -count=1 -timeout 10m -json ./netns-tests \
    -run '^(TestTraffic|TestKilledAndLaunchedAgain|TestAttachAndDetachAddresses|TestLoss|TestOneAddressMakesAFullMesh)$' |
    named netns-tests-race
}
# Namespace tests wait for half of their time, so others run beside them.
beside() {
  CGO_ENABLED=0 "$GO" test -vet=off -count=1 -timeout 10m -json "${plain[@]}"
  CGO_ENABLED=$cgo "$GO" test -vet=off "${race[@]}" -count=1 -timeout 10m -p 1 -json "${harness[@]}"
  netns -run "$engines" -skip "$newer|$left_out" | named netns-tests/engines
  newer_engines
  if [ "$cgo" = 1 ]; then racing_daemons; fi
  scripts/test-as-user.sh "$tmp"
}
everything() {
  CGO_ENABLED=$cgo "$GO" test -vet=off "${race[@]}" -count=1 -timeout 10m -json "${others[@]}"
  beside >"$tmp/beside.json" &
  netns -skip "$engines|$left_out"
  wait
  cat "$tmp/beside.json"
}

strict=()
if [ "$(id -u)" -eq 0 ] && [ "${CI:-}" = true ]; then
  strict=(-no-skips "$module/netns-tests,$module/tun,$module/runtime,$module/peer,$module/bench,$module/internal") # real-kernel tests must not be skipped where nothing prevents them
fi
everything | "$tmp/testsummary" "${strict[@]}"
code=${PIPESTATUS[1]}
exit "$code"
