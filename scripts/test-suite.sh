#!/usr/bin/env bash
# test-suite.sh SUITE [PATTERN]: runs one suite of test.sh, or those of its tests that match, and prints the events of `go test -json`.
#
# SUITE is a name below, or a package as the events name it. test.sh calls this script, with:
#
#   TEST_DIR      a directory for what is built
#   NETNS_TESTS   the compiled netns-tests
#   TEST_RACE     1 to use the race detector, or 0
#   FULL          optional: yes to run all variants of the tests, and to repeat far more of them on older engines
#   TEST_TIMEOUT  optional: how long one suite of netns-tests may run. The default leaves room for a busy machine
set -uo pipefail
GO=${GO:-go}
cd "$(dirname "$0")/.." || exit
module=$("$GO" list -m)
suite=${1#"$module"/} only=${2:-} limit=${TEST_TIMEOUT:-40m}
package=$module/$suite

engine=$(scripts/test-group.sh engine)
release=$(scripts/test-group.sh release)
crowd=$(scripts/test-group.sh crowd)
# make test runs these tests on current engines, and make test-more all others.
basic='DockerReadme|^TestEngineNames$|^TestDocker(Proxy|ComposePage|Networks(Page|OfCompose)?)$|^TestPodman(Page|Hook|Launch(Invited)?|Networks(OfUser)?)$'
# These run again on older engines, which differ: Docker before 28 creates a container after its endpoints, Docker before 26 cannot ask a
# loopback resolver, Podman before 4.5 joins by the hook, and only Podman before 5 has CNI.
cni='^TestPodmanWithCNI'
older="^TestDocker(Readme|Networks)\$|^TestPodmanHook\$|^TestEngineNames\$/^(CNI_with_ordinary|docker_with_loopback)|$cni"
newer='^TestDockerNetworksKeepAddresses$' # needs Docker 28
if [ "${FULL:-}" = yes ]; then
  older="DockerNetworks|EngineNames|NamesOfDocker|Prox|DockerRound|DockerReadme|EngineWaysIn|^TestPodman(Hook|Label|Launch|Page)|RootlessPodman|$cni"
  older+='|^TestEngine.*Release'
fi
# Cores use nothing outside their process, so the go command may reuse their results. They and the simulator start no goroutine.
cores=$(sed -n 's/^\t"\([^"]*\)": *{pure: true.*/\1/p' internal/arch_test.go | paste -sd'|')'|internal/sim'
# The race detector makes tests ten times as slow. Outside cores it checks all but the tests of sizes, bounds, texts and transcripts.
large='Test(ThousandContainers|ThreeHundredHosts|LargeClusterInTheKernel|NoAllocationPerFrame|CacheIsBounded|SourceTableIsBounded'
large+='|PolicyDifferences|GoInstall|PathEqualsSegmentation|PipeKeepsPackets|Arrows|MarkdownLinks|SecurityClaimsAreTested'
large+='|ConfigFileErrorsHaveLines|ResumeKeepsEveryOption|Script|TCPCarriesBulkBothWays)'
# In cores it checks the tests in files that start a goroutine.
concurrent=$(for dir in ${cores//|/ }; do grep -lsE '^\s*go |\.Go\(' "$dir"/*_test.go; done |
  xargs sed -n 's/^func \(Test\w*\)(.*/\1/p' | paste -sd'|')

# gotest tests packages of the current directory's module. make lint runs go vet, so that the tests need not.
gotest() { # race, flag or package…
  local race=$(($1 && TEST_RACE))
  shift
  CGO_ENABLED=$race GORACE=atexit_sleep_ms=0 "$GO" test -vet=off -race=$race -json -run "$only" "$@"
}

# units tests the packages that standard input lists. The exceptions run last, with the opposite setting of the race detector.
units() { # race, exceptions, flag…
  local race=$1 exceptions=$2 dir all=() withExceptions=()
  shift 2
  while read -r dir; do
    all+=("$dir")
    if grep -Eqs "^func ($exceptions)\(" "$dir"/*_test.go; then withExceptions+=("$dir"); fi
  done
  gotest "$race" "$@" -skip "^($exceptions)\$" "${all[@]}"
  only="^($exceptions)\$" gotest $((!race)) "$@" "${withExceptions[@]}"
}
packages() { "$GO" list ./... | sed "s#^$module/#./#" | grep -Evx '\./netns-tests(/kube|/vm/guest)?'; }

# netns runs netns-tests on this machine's own programs.
netns() { # pattern, flag…
  local pattern=${only:-$1}
  shift
  (cd netns-tests && exec "$GO" tool test2json -t -p "$package" "$NETNS_TESTS" -test.v=test2json -test.timeout="$limit" -test.run="$pattern" "$@")
}

# current runs netns-tests on current engines.
current() { # pattern, pattern to skip
  asRoot "the tests on current engines" || return 0
  events env PACKAGE="$package" scripts/test-engines.sh -timeout "$limit" -parallel "$(($(nproc) * 2))" -run "${only:-$1}" -skip "$2"
}

# leftOut reports the suite as one skipped test. Where skips are not allowed, the summary counts it as failed.
leftOut() {
  local event='{"Action":"%s","Package":"%s","Test":"all","Output":"%s"}\n'
  # shellcheck disable=SC2059 # the format is above
  printf "$event" run "$package" "" output "$package" "$1\\n" skip "$package" ""
  return 1
}
asRoot() { [ "$(id -u)" -eq 0 ] || leftOut "$1 need root"; }

# events runs a script that prints events. It fails the suite if the script fails without naming a test.
events() {
  local copy=$TEST_DIR/${suite//\//-}.json
  JSON=yes "$@" | tee "$copy" || grep -q '"Action":"fail"' "$copy" || printf '{"Action":"fail","Package":"%s"}\n' "$package"
}

case $suite in
units)
  packages | grep -Evx "\./($cores)" | units 1 "$large" -count=1
  ;;
cores)
  packages | grep -Ex "\./($cores)" | units 0 "$concurrent"
  cd bench && gotest 1 -count=1 ./...
  ;;
bench | bench/*) # a module of its own
  cd "$suite" && gotest 1 -count=1 .
  ;;
netns-tests)
  netns . -test.skip="$engine|$release|$crowd"
  ;;
netns-tests/current)
  current "$basic" "$cni"
  ;;
netns-tests/current-more)
  current "$engine" "$basic|$cni"
  ;;
netns-tests/older) # on the engines of this machine's distribution
  asRoot "the tests on the distribution's engines" || exit 0
  echo "Docker $(dockerd --version | cut -d' ' -f3) $(podman --version)" >&2
  netns "$older" -test.skip="$newer" -test.parallel="$(($(nproc) * 2))"
  ;;
netns-tests/releases) # those with an engine belong to current-more
  netns "$release" -test.skip="$engine"
  ;;
netns-tests/crowd)
  netns "$crowd"
  ;;
packaging/installed) # gets no second run: the README must work at the first try
  [ -z "$only" ] && asRoot "the tests of installed packages" || exit 0
  events scripts/test-packages.sh ci
  ;;
packaging/stories) # gets no second run either, because each step depends on the earlier ones
  [ -z "$only" ] && asRoot "the stories of installed packages" || exit 0
  events scripts/test-packages.sh stories
  ;;
netns-tests/kube) # two clusters; make test-kube has the others
  asRoot "the tests of a Kubernetes cluster" || exit 0
  if scripts/kubernetes.sh --no-build >/dev/null; then
    events scripts/test-kube.sh -timeout "$limit" -run "${only:-^Test(DualStack|FromWeaveNet)$}"
  else
    leftOut "the tests of a cluster need Kubernetes, which micromamba installs or make test-kube builds"
  fi
  ;;
netns-tests-race) # the daemons themselves under the race detector, where most of their goroutines have work; its reports fail the tests
  [ "$TEST_RACE" = 1 ] || exit 0
  export WEAVE_BIN=$TEST_DIR/weave-race GORACE=atexit_sleep_ms=0
  events env CGO_ENABLED=1 "$GO" build -race -o "$WEAVE_BIN" ./cmd/weave
  [ ! -e "$WEAVE_BIN" ] || netns '^(TestTraffic|TestKilledAndLaunchedAgain|TestAttachAndDetachAddresses|TestLoss|TestOneAddressMakesAFullMesh)$'
  ;;
netns-tests-as-user)
  scripts/test-as-user.sh "$TEST_DIR" "${only:-^Test(Smoke|UsersAndRoot.*|RootlessRelaunch|RootlessExpose|RootlessEgress)$}"
  ;;
*)
  name=${only//[\^$]/} race=1
  if [[ $name =~ ^$large$ || ($suite =~ ^($cores)$ && ! $name =~ ^($concurrent)$) ]]; then race=0; fi
  gotest $race -count=1 "./$suite"
  ;;
esac
