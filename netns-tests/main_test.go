package netnstests

import (
	"flag"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
	"weave.example/weave/netns-tests/weavenet"
)

func TestMain(m *testing.M) {
	if os.Args[0] == weavenet.Path { // the root file system of current engines has no compiler to build the stand-in with
		weavenet.Main()
	}
	// These tests wait more than they compute. Run parses the command line later, so -parallel overrides this.
	_ = flag.Set("test.parallel", strconv.Itoa(min(4*runtime.GOMAXPROCS(0), 24)))
	// Most tests are not about passwords, and many need the clear kernel path. See byDefault for the others.
	_ = os.Setenv("WEAVE_OPEN", "1")
	run := func() int {
		if err := coverCNIState(); err != nil {
			log.Fatal(err)
		}
		return m.Run()
	}
	os.Exit(skip.Relay(func() int { return lab.Main(run) }))
}

// coverCNIState gives the lab its own /var/lib/cni. Runtimes write their results to that fixed path, and daemons read them.
func coverCNIState() error {
	if lab.Available() != nil { // there is no private mount namespace
		return nil
	}
	dir := "/var/lib/cni"
	if os.MkdirAll(dir, 0o700) != nil { // a user cannot create the mount point
		dir = "/var/lib"
	}
	return os.NewSyscallError("mount "+dir, syscall.Mount("tmpfs", dir, "tmpfs", 0, "mode=755"))
}

// topName returns the name of the top-level test.
func topName(t *testing.T) string {
	name, _, _ := strings.Cut(t.Name(), "/")
	return name
}

// inArea fails a test that has named none of these areas, which provide what it needs.
func inArea(t *testing.T, areas ...area.Area) {
	t.Helper()
	if !slices.ContainsFunc(area.Of(t), func(a area.Area) bool { return slices.Contains(areas, a) }) {
		t.Fatalf("the test must begin with area.In and one of the areas %v", areas)
	}
}

// dependOnSources reads the module's directories. The go command does not know that these tests build weave, and would otherwise keep
// their cached results after a change to it.
var dependOnSources = sync.OnceFunc(func() {
	_ = filepath.WalkDir("..", func(_ string, d fs.DirEntry, err error) error {
		if err == nil && d.Name() == ".git" && d.IsDir() {
			return fs.SkipDir
		}
		return nil
	})
})

// fixedNames admits one top-level test at a time to namespace names that no lab has made unique.
var fixedNames struct {
	sync.Mutex
	holder atomic.Value // the top-level test's name
}

// namedNS creates a network namespace that `weave attach` finds by its name. It first waits for other tests with such namespaces to end.
func namedNS(t *testing.T, name string) *lab.NS {
	t.Helper()
	if fixedNames.holder.Load() != topName(t) {
		fixedNames.Lock()
		fixedNames.holder.Store(topName(t))
		t.Cleanup(func() {
			fixedNames.holder.Store("")
			fixedNames.Unlock()
		})
	}
	return resident(t, name)
}
