#!/usr/bin/env bash
# test-area.sh AREA [PACKAGE TEST]: runs an area, or one of its tests, and prints the events of `go test -json`.
#
# test.sh calls this script, with:
#
#   TEST_DIR      a directory for what is built
#   WEAVE_BIN     the program
#   NETNS_TESTS   the compiled netns-tests
#   RUN           optional: a pattern for go test -run
#   GUEST         optional: yes to run the areas of plain hosts in a guest
set -uo pipefail
cd "$(dirname "$0")/.." || exit
module=$("$GO" list -m)
area=$1 only=${2:-} pattern=${RUN:-}
[ $# -eq 1 ] || pattern="^$3\$"
flags=(-test.v=test2json -test.timeout=60m -test.run="$pattern" -area="$area")
code=0
mostEngineTests=-test.parallel=$(($(nproc) * 3)) # fewer run while the processors are busy, see netns-tests/pace_test.go

# wanted reports whether a package is to be tested.
wanted() { [ -z "$only" ] || [ "$only" = "$module/$1" ]; }

# events runs a command in a package's directory, and converts its output.
events() { # package, command…
  wanted "$1" || return 0
  (cd "$1" && exec "$GO" tool test2json -t -p "$module/$1" "${@:2}") || code=1
}

# leftOut reports the rest of the area as one skipped test. Where skips are not allowed, the summary counts it as failed.
leftOut() {
  local event='{"Action":"%s","Package":"%s","Test":"all","Output":"%s"}\n'
  # shellcheck disable=SC2059 # the format is above
  printf "$event" run "$module" "" output "$module" "$1\\n" skip "$module" ""
  exit $code
}
needsRoot() { [ "$(id -u)" -eq 0 ] || leftOut "$1 need root"; }

# The race detector would make the tests of these packages ten times as slow, and find nothing: they start no goroutine.
sequential='ipam|peer(/clients|/gossip|/wire)?|stack/(faults|filter|gateway|policy)|runtime/(encryption|networks|kubernetes(/netpolicy)?)'
sequential+='|internal/(api|view/render|pcap/pcapfilter|pcap/pcapng|testing/sim(/report)?|util/spelling|tool/suggest|node/observe/trace/diagnosis)'
sequential+='|internal|packaging|peer/session/gcm|runtime/(cni|netavark|netlink/nft)'
sequential+='|internal/(api/wire|tool/check|view/console|util/diskfault|util/fileutil|node/config|util/textfile|tool/top|view/ui)'
# The gate runs the race detector on the most concurrent packages, and race-rest on the others.
concurrent='internal/(node(/[^ ]*)?|api/server|util/fair|store)|dns/server|peer/(control|link|session)|runtime/(plugin|proxy)|stack(/host|/tally)?|tun'
race=(-race -tags 'netgo,osusergo') # the same for units and daemons, so that they share the build cache

# gotest is go test without go vet, which make lint runs.
gotest() { "$GO" test -vet=off -json -timeout=30m -run "$pattern" "$@" || code=1; }

# packages prints a line for each package with unit tests: its path and what its tests import.
packages() { "$GO" list -f '{{.ImportPath}} {{.TestImports}} {{.XTestImports}}' ./... | grep -Ev '/netns-tests(/kube|/vm/guest)? '; }

units() { # flag…
  local all list
  [ "$only" != "$module/netns-tests" ] || return 0
  if [ -n "$only" ]; then
    (cd "${only#"$module"/}" && gotest "$@" -count=1 . && exit $code) || code=1
    return
  fi
  all=$(packages)
  case $area in
  race) all=$(grep -E "^$module/($concurrent) " <<<"$all" | grep -Ev "^$module/($sequential) ") ;;
  race-rest) all=$(grep -Ev "^$module/($concurrent|$sequential) " <<<"$all") ;;
  esac
  # The go command reuses the results of unchanged packages. It does not track what other programs read, and CI runs every test.
  local untracked='os/exec|testscript'
  [ "${CI:-}" != true ] || untracked=.
  mapfile -t list < <(grep -E "$untracked" <<<"$all" | cut -d' ' -f1)
  [ ${#list[@]} -eq 0 ] || gotest "$@" -count=1 "${list[@]}"
  mapfile -t list < <(grep -Ev "$untracked" <<<"$all" | cut -d' ' -f1)
  [ ${#list[@]} -eq 0 ] || gotest "$@" "${list[@]}"
  [ "$area" = race ] || (cd bench && gotest "$@" -count=1 ./... && exit $code) || code=1
}

# longUnits runs the unit tests whose first line names the area long. The flag -area alone would also run their packages' other tests.
longUnits() {
  local dir names
  for dir in $(packages | sed -n "s|^$module/\([^ ]*\) .*$module/internal/testing/area[] ].*|\1|p"); do
    names=$(grep -h -B1 'area.In(t, area.Long' "$dir"/*_test.go | sed -n 's/^func \(Test\w*\).*/\1/p' | grep -E -- "${pattern%%/*}" | paste -sd'|')
    if [ -n "$names" ] && wanted "$dir"; then pattern="^($names)\$" gotest -count=1 "./$dir" -area=long; fi
  done
}

# previousRelease builds that program, because the tests' namespaces have no network to fetch modules from. If it cannot be built, its
# tests are skipped.
previousRelease() { scripts/release.sh fd5467e3 >/dev/null; }

# current runs netns-tests on current engines.
current() {
  needsRoot "container engines"
  scripts/current-root.sh >/dev/null || exit
  events netns-tests ../scripts/test-engines.sh "${flags[@]}" "$mostEngineTests"
}

# guest runs the tests of a package in a guest with a full kernel, one by one. It has one slow processor.
guest() { # package, test binary, flag…
  local kernel
  kernel=$(scripts/kernel.sh) || exit
  events "$1" "$TEST_DIR/vm" -kernel "$kernel" env WEAVE_BIN="$WEAVE_BIN" CNITOOL="${CNITOOL:-}" "${@:2}" -test.parallel=1
}

case $area in
units)
  units
  ;;
hosts | long | crowd)
  # A test builds this example, and its namespace has no network to fetch modules from.
  [ "$area" != long ] || "$GO" -C examples/redis mod download
  if [ "${GUEST:-}" = yes ]; then
    needsRoot "guests"
    guest netns-tests "$NETNS_TESTS" "${flags[@]}"
  else
    events netns-tests "$NETNS_TESTS" "${flags[@]}"
  fi
  [ "$area" != long ] || longUnits
  ;;
releases)
  previousRelease
  events netns-tests "$NETNS_TESTS" "${flags[@]}"
  ;;
readme | docker | podman)
  current
  ;;
engines)
  previousRelease
  current
  ;;
older | further)
  needsRoot "container engines"
  echo "Docker $(dockerd --version | cut -d' ' -f3) $(podman --version)" >&2
  events netns-tests "$NETNS_TESTS" "${flags[@]}" "$mostEngineTests"
  ;;
race | race-rest)
  command -v "${CC:-gcc}" >/dev/null || leftOut "the race detector needs a C compiler: install gcc"
  export CGO_ENABLED=1 GORACE=atexit_sleep_ms=0
  units "${race[@]}"
  [ "$area" = race ] || exit $code
  wanted netns-tests || exit $code
  export WEAVE_BIN=$TEST_DIR/weave-race # static, because it also runs inside containers
  "$GO" build "${race[@]}" -ldflags '-linkmode external -extldflags -static' -o "$WEAVE_BIN" ./cmd/weave || exit
  if [ "$(id -u)" -eq 0 ]; then current; else events netns-tests "$NETNS_TESTS" "${flags[@]}"; fi
  ;;
user)
  events netns-tests ../scripts/test-as-user.sh "$NETNS_TESTS" "${flags[@]}"
  ;;
kernel)
  needsRoot "guests"
  "$GO" test -c -vet=off -tags vm -o "$TEST_DIR/" ./netns-tests/vm/guest ./internal/tool/migrate || exit
  (
    guest netns-tests "$NETNS_TESTS" "${flags[@]}"
    guest internal/tool/migrate "$TEST_DIR/migrate.test" "${flags[@]}"
    exit $code
  ) &
  others=$!
  (
    for name in TestFastdpRekeyed TestWireGuardRekeyed; do # each spends two minutes waiting
      [[ ! $name =~ $pattern ]] || guest netns-tests/vm/guest "$TEST_DIR/guest.test" "${flags[@]}" -test.run="^$name\$"
    done
    exit $code
  ) &
  waiting=$!
  guest netns-tests/vm/guest "$TEST_DIR/guest.test" "${flags[@]}" -test.skip='^Test(Offload|FastdpRekeyed|WireGuardRekeyed)$'
  if [[ TestOffload =~ $pattern ]]; then # on a kernel with modules, which the daemons may not load, as under their unit
    kernel=$(scripts/debian-kernel.sh stable) || exit
    events netns-tests/vm/guest "$TEST_DIR/vm" -kernel "$kernel" env WEAVE_BIN="$WEAVE_BIN" setpriv --bounding-set=-sys_module \
      "$TEST_DIR/guest.test" "${flags[@]}" -test.run='^TestOffload$'
  fi
  wait "$others" || code=1
  wait "$waiting" || code=1
  ;;
kube)
  needsRoot "the nodes of a cluster"
  events netns-tests/kube ../../scripts/test-kube.sh "${flags[@]}"
  ;;
packages | stories)
  needsRoot "hosts with systemd"
  JSON=yes scripts/test-packages.sh "${area/packages/ci}" || code=1
  ;;
arm64)
  needsRoot "the hosts of the emulation"
  scripts/test-arm64.sh || code=1
  ;;
science)
  needsRoot "container engines"
  events netns-tests ../scripts/test-science.sh "${flags[@]}"
  ;;
esac
exit $code
