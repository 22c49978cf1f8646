package docker

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/wait"
	dockerd "weave.example/weave/runtime/docker"
	"weave.example/weave/runtime/plugin"
)

// givenUp is a Docker with containers that it has failed to restart.
type givenUp struct {
	mu      sync.Mutex
	down    []dockerd.Failure
	refuses map[string]string // the error of each container's next start
	started []string
}

func (d *givenUp) fail(name, why string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.down = append(d.down, dockerd.Failure{ID: name, Name: name, Error: why})
}

func (d *givenUp) Failures(context.Context) ([]dockerd.Failure, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.down), nil
}

func (d *givenUp) Start(_ context.Context, id string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	i := slices.IndexFunc(d.down, func(f dockerd.Failure) bool { return f.ID == id })
	if why := d.refuses[id]; why != "" {
		d.down[i].Error = why
		return errors.New(why)
	}
	d.down, d.started = slices.Delete(d.down, i, i+1), append(d.started, id)
	return nil
}

// strandedOf returns a function that opens the same state, as each new daemon does.
func strandedOf(t *testing.T) func() *stranded {
	st, err := store.Open(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = st.Close() })
	return func() *stranded { return newStranded(st, []string{"weavemesh"}, slog.New(slog.DiscardHandler)) }
}

// A container stays weave's task whatever its later errors say, also in the next daemon. Docker's other failures are left alone.
func TestStrandedAreRetried(t *testing.T) {
	const linked = "cannot join network of a non running container"
	open := strandedOf(t)
	d := &givenUp{refuses: map[string]string{"put off": "port is already allocated", "beside": linked, "removed": "no space", "stray": linked}}
	d.fail("beside", linked)
	d.fail("stray", linked)
	d.fail("put off", "remote: "+errStartsAlone.Error())
	d.fail("removed", plugin.TextAbsent)
	d.fail("slow", "remote: weave did not finish within 5s; try again")
	d.fail("cut off", "remote: the address 172.19.0.2 cannot be claimed now: its owner is not reachable")
	d.fail("closed", "remote: the policy cannot be enforced: the kernel refuses its rules")
	d.fail("owned", "remote: the address 10.44.0.50 is in use (Unable to claim: address 10.44.0.50/12 is owned by other peer)")
	d.fail("taken", "remote: the address 172.19.0.2 is in use, by another container of the network")
	d.fail("broken", "executable file not found")
	round := func(s *stranded, started string, problems int) {
		t.Helper()
		d.started = nil
		if err := s.round(t.Context(), d); err != nil || strings.Join(d.started, ",") != started || len(s.problems()) != problems {
			t.Fatalf("%v: started %q, problems %q", err, d.started, s.problems())
		}
	}
	round(open(), "slow,cut off,closed,owned,taken", 4)
	s := open()
	if got := strings.Join(s.problems(), "\n"); !strings.Contains(got, "put off is down, and weave keeps trying to start it: port is already") {
		t.Errorf("the next daemon lists %q", got)
	}
	d.down = slices.DeleteFunc(d.down, func(f dockerd.Failure) bool { return f.ID == "removed" })
	round(s, "", 3)
	d.refuses = map[string]string{"stray": linked}
	round(s, "put off,beside", 1)
	round(s, "", 0)
	round(open(), "", 0)
}

// hooked calls a function before each start.
type hooked struct {
	*givenUp
	before func()
}

func (h hooked) Start(ctx context.Context, ref string) error {
	h.before()
	return h.givenUp.Start(ctx, ref)
}

// A container that only waits for its turn, as after a boot, is no problem.
func TestWaitingIsNoProblem(t *testing.T) {
	s := strandedOf(t)()
	d := &givenUp{}
	d.fail("db", "remote: "+errStartsAlone.Error())
	d.fail("web", "remote: "+errStartsAlone.Error())
	var problems []string
	err := s.round(t.Context(), hooked{d, func() { problems = append(problems, s.problems()...) }})
	if err != nil || len(d.started) != 2 || problems != nil {
		t.Errorf("%v: started %q with the problems %q, want both without any", err, d.started, problems)
	}
}

// A refusal of the driver leads to a start, although Docker stays connected and records the failure later.
func TestStrandedAfterRefusal(t *testing.T) {
	s, d := strandedOf(t)(), &givenUp{}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() { s.watch(ctx, d, nil) })
	s.suspect()
	d.fail("web", plugin.TextSlow)
	for left, _ := d.Failures(ctx); len(left) > 0; left, _ = d.Failures(ctx) {
		if !wait.Sleep(ctx, 10*time.Millisecond) {
			t.Fatal("the container stays down")
		}
	}
}

// The stranded containers and the bridges that earlier releases stored load with all their fields.
func TestStateOfEarlierRelease(t *testing.T) {
	for _, release := range []string{"ab4b9350", "fd5467e3"} {
		t.Run(release, func(t *testing.T) { stateOf(t, release) })
	}
}

func stateOf(t *testing.T, release string) {
	path := filepath.Join(t.TempDir(), "db")
	state, err := os.ReadFile("../../../../netns-tests/testdata/release/" + release + "/engines.db")
	if err := errors.Join(err, os.WriteFile(path, state, 0o600)); err != nil {
		t.Fatal(err)
	}
	st, err := store.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	list := newStranded(st, nil, slog.New(slog.DiscardHandler)).list()
	if len(list) != 1 {
		t.Errorf("stranded are %v, want one container", list)
	}
	for id, f := range list {
		if f.ID != id || f.Name != "stranded" || !strings.Contains(f.Error, "/run/lost") {
			t.Errorf("%s is loaded as %+v", id, f)
		}
	}
	var bridges []string
	text, _ := st.Get(keyBridges)
	if err := json.Unmarshal(text, &bridges); err != nil || !slices.Contains(bridges, "custom0") {
		t.Errorf("the bridges are %q, want custom0 among them: %v", text, err)
	}
}
