#!/usr/bin/env bash
# test.sh [more]: runs the tests of make test, or those of make test-more. The last line is "N passed, N failed, N skipped".
#
# As root the namespace tests run as root, and some run once more as an ordinary user. As a user they run in a user namespace.
# A test that fails runs once more at the end, alone. If it passes then, it is listed as flaky.
set -uo pipefail
export GO=${GO:-go}
cd "$(dirname "$0")/.." || exit
export PATH=$PATH:/usr/sbin:/sbin
export RAPID_SEED=1 # a fixed seed, so that property tests fail because of a change and not by chance; make fuzz picks new seeds
GOFLAGS="$("$GO" env GOFLAGS) -trimpath" # as make build has it, so that all builds and all clones share the build cache
export GOFLAGS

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
export TEST_DIR=$tmp TEST_RACE=1 WEAVE_BIN=$tmp/weave NETNS_TESTS=$tmp/netns.test # see test-suite.sh
if ! command -v "${CC:-gcc}" >/dev/null && ! command -v cc >/dev/null; then
  echo "No C compiler: the tests run without the race detector. Install gcc to have it."
  TEST_RACE=0
fi

install nft ip ping curl python3 jq tcpdump pytest-3 zsh fish groff wg-quick iperf3 tshark prometheus chromium-headless-shell \
  portmap busybox nsenter script iptables ipset etcd etcdctl
echo "Building weave and its tests …"
CGO_ENABLED=0 "$GO" build -o "$tmp/" ./scripts/testsummary ./cmd/weave || fail
CGO_ENABLED=0 "$GO" test -c -vet=off -o "$NETNS_TESTS" ./netns-tests || fail

# The suites of a lane run one after the other. Several lanes keep the processors busy while one of them waits.
third=() last=()
case ${1:-} in
"")
  first=(netns-tests netns-tests/current netns-tests-race netns-tests-as-user cores) second=(units)
  # cnitool calls CNI plugins as a runtime does. If it cannot be installed, its tests are skipped.
  if CGO_ENABLED=0 GOBIN=$tmp "$GO" install "$(sed -n 's/^const cnitool = "\(.*\)"$/\1/p' netns-tests/cni_test.go)"; then
    export CNITOOL=$tmp/cnitool
  fi
  ;;
more)
  first=(netns-tests/current-more) second=(packaging/installed netns-tests/kube netns-tests/older)
  third=(packaging/stories netns-tests/releases)
  [ "${FULL:-}" != yes ] || last=(netns-tests/crowd) # it leaves no processor time to others
  [ "$(id -u)" -ne 0 ] || install dockerd docker docker-compose containerd podman runc newuidmap slirp4netns rootlesskit wireguard-go pkill
  [ "$(id -u)" -ne 0 ] || command -v nfpm >/dev/null || scripts/gotool.sh "${NFPM:?}" >/dev/null # before two lanes need it at once
  # The tests' namespaces have no network to fetch modules from. The tests of a release that cannot be built are skipped.
  while read -r release; do
    scripts/release.sh "$release" >/dev/null
  done < <(sed -n 's/^\t[a-z]*Release *= "\(.*\)".*$/\1/p' netns-tests/release_test.go)
  ;;
*)
  echo "usage: test.sh [more]" >&2
  exit 2
  ;;
esac

strict=()
if [ "$(id -u)" -eq 0 ] && [ "${CI:-}" = true ]; then # nothing prevents these tests here
  module=$("$GO" list -m)
  strict=(-no-skips "$module/netns-tests,$module/tun,$module/runtime,$module/peer,$module/bench,$module/internal,$module/packaging")
fi
lane() {
  for suite; do
    local began=$SECONDS
    scripts/test-suite.sh "$suite"
    echo "done  $suite after $((SECONDS - began)) s"
  done
}
mkfifo "$tmp/second" "$tmp/third"
{
  lane "${second[@]}" >"$tmp/second" &
  lane "${third[@]}" >"$tmp/third" &
  lane "${first[@]}"
  wait
  lane "${last[@]}"
} | "$tmp/testsummary" "${strict[@]}" -again scripts/test-suite.sh /dev/stdin "$tmp/second" "$tmp/third"
