#!/usr/bin/env bash
# test.sh: runs all tests. The last line is "N passed, N failed, N skipped".
#
# As root the namespace tests run as root, and a smoke test runs once more as
# an ordinary user in a user namespace. As a user they run in a user namespace.
#
# A test that fails runs once more at the end, alone. If it passes then, it is listed as flaky.
set -uo pipefail
export GO=${GO:-go}
cd "$(dirname "$0")/.."
export PATH=$PATH:/usr/sbin:/sbin
export RAPID_SEED=1 # a fixed seed, so that property tests fail because of a change and not by chance; make fuzz picks new seeds

if ! scripts/tools.sh nft ip ping curl python3 jq tcpdump tshark pytest-3 zsh fish groff wg-quick chromium-headless-shell; then
  [ "$(id -u)" -ne 0 ] || exit 1
  echo "Going on without; what needs them is skipped."
fi
# Only root can run the tests with container engines.
if [ "$(id -u)" -eq 0 ] && ! scripts/tools.sh dockerd docker docker-compose containerd portmap podman runc newuidmap slirp4netns rootlesskit busybox nsenter script iptables; then
  [ "${CI:-}" != true ] || exit 1
  echo "Going on without container engines; their tests are skipped."
fi
tmp=$(mktemp -d) || exit 1
trap 'rm -rf "$tmp"' EXIT
chmod 755 "$tmp"

export TEST_DIR=$tmp TEST_RACE=1 TEST_NEWER= TEST_LEFT_OUT='^$' # see test-suite.sh
module=$("$GO" list -m)
if ! command -v "${CC:-gcc}" >/dev/null && ! command -v cc >/dev/null; then
  echo "No C compiler: the tests run without the race detector. Install gcc to have it."
  TEST_RACE=0
fi

# The summary is built first, so that a tree that does not compile is still reported readably.
"$GO" build -o "$tmp/testsummary" ./scripts/testsummary || exit 1
echo "Building weave …"
CGO_ENABLED=0 "$GO" build -o "$tmp/weave" ./cmd/weave || { echo "0 passed, 1 failed, 0 skipped"; exit 1; }
export WEAVE_BIN=$tmp/weave
# Build earlier releases here, as the tests' namespaces have no network to fetch modules from. Without them their tests are skipped.
releases() {
  for release in $(sed -n 's/^\t[a-z]*Release *= "\(.*\)"$/\1/p' netns-tests/release_test.go); do
    scripts/release.sh "$release" "$tmp/weave-$release" || return
  done
}
if releases; then
  export WEAVE_RELEASES=$tmp
elif [ "$(git rev-parse --is-shallow-repository 2>/dev/null)" != false ]; then
  echo "There is no history here: the tests beside an earlier release are left out."
  TEST_LEFT_OUT="TestReleasesShareANetwork|TestSegmentsBesideEarlierRelease|TestEngine.*Release"
fi

# cnitool calls CNI plugins as a runtime does. If it cannot be installed, its tests are skipped.
if GOBIN=$tmp "$GO" install "$(sed -n 's/^const cnitool = "\(.*\)"$/\1/p' netns-tests/cni_test.go)"; then
  export CNITOOL=$tmp/cnitool
fi

# Podman supports network plugins from 4.5 on. With an older Podman, those tests run with the engines of Debian's next release.
if [ "$(id -u)" -eq 0 ] && [ "$(printf '%s\n' 4.5 "$(podman --version 2>/dev/null | awk '{ print $3 }')" | sort -V | head -1)" != 4.5 ]; then
  TEST_NEWER='^TestPodmanNetworks'
fi

strict=()
if [ "$(id -u)" -eq 0 ] && [ "${CI:-}" = true ]; then
  strict=(-no-skips "$module/netns-tests,$module/tun,$module/runtime,$module/peer,$module/bench,$module/internal") # real-kernel tests must not be skipped where nothing prevents them
fi
# Most tests wait more than they compute, so three lanes of about equal length run side by side.
lane() { for suite; do scripts/test-suite.sh "$suite"; done; }
"$tmp/testsummary" "${strict[@]}" -again scripts/test-suite.sh \
  <(lane netns-tests) \
  <(lane netns-tests/engines) \
  <(lane units netns-tests/kube netns-tests/newer netns-tests-race netns-tests-as-user)
