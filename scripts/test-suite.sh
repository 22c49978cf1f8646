#!/usr/bin/env bash
# test-suite.sh SUITE [PATTERN]: runs one suite of make test, or those of its tests that match, and prints the events of `go test -json`.
#
# SUITE is a name below, or a package as the events name it. test.sh calls this script, with:
#
#   TEST_DIR       a directory for what is built
#   TEST_RACE      1 to use the race detector, or 0
#   TEST_NEWER     a pattern of the tests that need newer engines than this machine has; empty for none
#   TEST_LEFT_OUT  a pattern of the tests that cannot run here
#   TEST_TIMEOUT   optional: how long one package may run. The default leaves room for a busy machine
set -uo pipefail
GO=${GO:-go}
cd "$(dirname "$0")/.."
module=$("$GO" list -m)
suite=${1#"$module"/} pattern=${2:-} limit=${TEST_TIMEOUT:-90m}

# Tests with real engines. They measure no time.
engines='Engine|Docker|Podman|Proxy'
# In these packages nothing can race: no goroutine is started there.
pure='internal/sim|ipam|stack/policy'

# make lint runs go vet, so that the tests need not.
plain() { CGO_ENABLED=0 "$GO" test -vet=off -count=1 -timeout "$limit" -json -run "$pattern" "$@"; }
raced() {
  if [ "$TEST_RACE" = 1 ]; then
    CGO_ENABLED=1 "$GO" test -vet=off -count=1 -timeout "$limit" -json -run "$pattern" -race "$@"
  else
    plain "$@"
  fi
}
# named gives the events of netns-tests the suite's name, so that the summary keeps the suites apart.
named() { sed -u 's#"Package":"'"$module"'/netns-tests"#"Package":"'"$module/$suite"'"#'; }
fail() { printf '{"Action":"fail","Package":"%s"}\n' "$module/$suite"; }

case $suite in
units)
  mapfile -t packages < <("$GO" list ./... | grep -Ev "/(netns-tests|netns-tests/kube|$pure)\$")
  raced "${packages[@]}"
  mapfile -t packages < <("$GO" list ./... | grep -E "/($pure)\$")
  plain "${packages[@]}"
  (cd bench && raced ./...)
  ;;
bench | bench/*) # a module of its own
  cd "$suite" && raced .
  ;;
netns-tests)
  raced -skip "$engines|$TEST_LEFT_OUT" ./netns-tests
  ;;
netns-tests/engines)
  pattern=${pattern:-$engines}
  raced -skip "${TEST_NEWER:-^$}|$TEST_LEFT_OUT" ./netns-tests | named
  ;;
netns-tests/newer)
  [ -n "$TEST_NEWER" ] || exit 0
  PACKAGE=$module/$suite JSON=yes scripts/test-engines.sh -timeout "$limit" -run "${pattern:-$TEST_NEWER|PodmanLabelHabits|PodmanLaunch|DockerNetworks(Habits|OfComposeTiers)}" | tee "$TEST_DIR/newer.json"
  if ! grep -q '"Action"' "$TEST_DIR/newer.json"; then # the engines could not be had
    echo "Tests of Podman's networks are left out: they need Podman 4.5, or a root file system with newer engines."
    [ "${CI:-}" != true ] || fail
  fi
  ;;
netns-tests/kube) # one cluster; make test-kube has the others
  if [ "$(id -u)" -ne 0 ]; then
    echo "The test of a Kubernetes cluster is left out: it needs root."
  elif ! scripts/tools.sh containerd runc busybox nsenter iptables portmap pkill >&2; then
    echo "The test of a Kubernetes cluster is left out: it needs containerd and its tools."
    [ "${CI:-}" != true ] || fail
  elif ! scripts/kubernetes.sh --no-build >/dev/null; then
    echo "The test of a Kubernetes cluster is left out: it needs Kubernetes, which micromamba installs or make test-kube builds."
    if [ "${CI:-}" = true ] && command -v micromamba >/dev/null; then fail; fi
  elif ! JSON=yes scripts/test-kube.sh -timeout "$limit" -run "${pattern:-^TestDualStack$}" | tee "$TEST_DIR/kube.json"; then
    grep -q '"Action":"fail"' "$TEST_DIR/kube.json" || fail
  fi
  ;;
netns-tests-race) # the daemons themselves under the race detector, where most of their goroutines have work; its reports fail the tests
  [ "$TEST_RACE" = 1 ] || exit 0
  pattern=${pattern:-'^(TestTraffic|TestKilledAndLaunchedAgain|TestAttachAndDetachAddresses|TestLoss|TestOneAddressMakesAFullMesh)$'}
  export WEAVE_BIN=$TEST_DIR/weave-race
  if CGO_ENABLED=1 "$GO" build -race -o "$WEAVE_BIN" ./cmd/weave; then plain ./netns-tests | named; else fail; fi
  ;;
netns-tests-as-user)
  scripts/test-as-user.sh "$TEST_DIR" "${pattern:-^Test(Smoke|UsersAndRoot.*|RootlessRelaunch|RootlessExpose|RootlessEgress)$}"
  ;;
*)
  if [[ $suite =~ ^($pure)$ ]]; then plain "./$suite"; else raced "./$suite"; fi
  ;;
esac
