package area

import (
	"flag"
	"slices"
	"strings"
	"sync"
	"testing"

	"weave.example/weave/internal/testing/skip"
)

// An Area is a set of tests that run together.
type Area string

// A test's first area is its subject.
const (
	Hosts    Area = "hosts"    // hosts that are network namespaces
	Long     Area = "long"     // the same, and unit tests, that are too slow for make test, or need a server or a browser
	Crowd    Area = "crowd"    // tests that need the whole machine, for many daemons or to measure time
	Releases Area = "releases" // with the stored state of all releases, or the previous one's program
	Readme   Area = "readme"   // the README's examples on current engines
	Docker   Area = "docker"   // on current Docker
	Podman   Area = "podman"   // on current Podman
	Engines  Area = "engines"  // on both
	Science  Area = "science"  // examples/science, with an image of its programs
	Kube     Area = "kube"     // on a Kubernetes cluster
)

// These areas run tests again under other conditions. They are also the subject of a test that needs those conditions.
const (
	Older   Area = "older"   // on the engines of the machine's distribution
	Kernel  Area = "kernel"  // in a guest whose kernel has all that weave uses
	Race    Area = "race"    // with the race detector in the daemons
	User    Area = "user"    // started by an ordinary user
	Further Area = "further" // like Older, outside the gate
)

// The areas that CI runs, and those of `make test AREA=repeats`.
var (
	gate    = []Area{Hosts, Long, Crowd, Releases, Readme, Docker, Podman, Engines, Kube, Older, Kernel, Race, User}
	repeats = []Area{Further, Science}
	all     = slices.Concat(gate, repeats)
)

var (
	selected = flag.String("area", "", "run only the tests of this `area`")
	named    sync.Map // the areas of each top-level test
)

// In names the areas of a test, and ends the test unless one of them is selected. A subtest may name fewer areas than its parent.
func In(t testing.TB, areas ...Area) {
	t.Helper()
	named.LoadOrStore(top(t), areas)
	switch {
	case slices.ContainsFunc(areas, Selected):
	case *selected != "" && !slices.ContainsFunc(all, Selected):
		t.Fatalf("there is no area %q, only %v", *selected, all)
	case *selected != "":
		t.Skip(skip.Elsewhere, areas[0])
	case areas[0] != Hosts && flag.Lookup("test.run").Value.String() == "":
		skip.Because(t, skip.Elsewhere, "make test AREA="+areas[0])
	}
}

// Repeats is like In, for a test that runs only outside the gate. It names the original: the test of the same package that holds the
// feature in the gate, such as "TestTrace" or "TestTrace/relayed".
func Repeats(t testing.TB, a Area, original string) {
	t.Helper()
	t.Log(skip.Repeats, original)
	In(t, a)
}

// Of returns the areas that the top-level test of t has named.
func Of(t testing.TB) []Area {
	areas, _ := named.Load(top(t))
	list, _ := areas.([]Area)
	return list
}

func top(t testing.TB) string {
	name, _, _ := strings.Cut(t.Name(), "/")
	return name
}

// Selected reports whether the flag names a. The command line must have been parsed.
func Selected(a Area) bool { return *selected == string(a) }
