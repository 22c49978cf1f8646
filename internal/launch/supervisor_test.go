package launch

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"weave.example/weave/internal/util/wait"
)

// TestMain lets the tests run this binary as a helper.
func TestMain(m *testing.M) {
	os.Setenv("GORACE", "atexit_sleep_ms=0") // no pause at the exit of each helper
	if os.Args[0] == "helper" {
		helperMain()
		return
	}
	os.Exit(m.Run())
}

// testTimeout bounds the wait for something that must happen.
const testTimeout = time.Minute

// helperMain is a process for tests: `exit N`, `lock FILE PLACE` (says "locked" and holds it until stdin ends), `wait`
// (until stdin ends).
func helperMain() {
	switch os.Args[1] {
	case "exit":
		code, _ := strconv.Atoi(os.Args[2])
		os.Exit(code)
	case "lock":
		place, _ := strconv.ParseInt(os.Args[3], 10, 64)
		if _, err := takeLock(os.Args[2], place); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		fmt.Println("locked")
		_, _ = os.Stdin.Read(make([]byte, 1))
	case "wait":
		_, _ = os.Stdin.Read(make([]byte, 1))
	}
}

// helper returns a command that runs helperMain.
func helper(args ...string) *exec.Cmd {
	cmd := exec.Command("/proc/self/exe", args...)
	cmd.Args[0] = "helper"
	return cmd
}

// A stage is a supervisor with a fake clock. The clock advances by the given duration of each run, and waits return at once.
type stage struct {
	supervisor
	runs   [][]string      // the helpers to run, one after the other
	lasted []time.Duration // of each run
	delays []time.Duration // the delays that the supervisor waited for
	again  []bool
}

func newStage(ready bool, runs ...[]string) *stage {
	s := &stage{runs: runs}
	clock := time.Unix(0, 0)
	calls := 0
	readied := make(chan struct{})
	if ready {
		close(readied)
	}
	s.supervisor = supervisor{
		ready: readied, log: slog.New(slog.DiscardHandler),
		command: func(again bool) *exec.Cmd {
			s.again = append(s.again, again)
			return helper(s.runs[len(s.again)-1]...)
		},
		now: func() time.Time { // called before and after each run
			if run := calls / 2; calls%2 == 1 && run < len(s.lasted) {
				clock = clock.Add(s.lasted[run])
			}
			calls++
			return clock
		},
		after: func(d time.Duration) <-chan time.Time {
			s.delays = append(s.delays, d)
			over := make(chan time.Time)
			close(over)
			return over
		},
	}
	return s
}

func times(n int, args ...string) [][]string {
	var runs [][]string
	for range n {
		runs = append(runs, args)
	}
	return runs
}

func TestSupervisorBacksOff(t *testing.T) {
	t.Parallel()
	s := newStage(true, append(times(11, "exit", "1"), []string{"exit", "0"})...)
	if err := s.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	const ms = time.Millisecond
	want := []time.Duration{0, 100 * ms, 200 * ms, 400 * ms, 800 * ms, 1600 * ms, 3200 * ms, 6400 * ms, 12800 * ms, 25600 * ms, 30000 * ms}
	if diff := cmp.Diff(want, s.delays); diff != "" {
		t.Error(diff)
	}
	if s.again[0] || !s.again[1] || !s.again[11] {
		t.Errorf("again: %v", s.again)
	}
}

func TestSupervisorForgivesSteadyDaemons(t *testing.T) {
	t.Parallel()
	s := newStage(true, append(times(3, "exit", "1"), []string{"exit", "0"})...)
	s.lasted = []time.Duration{0, 0, steadyTime}
	if err := s.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]time.Duration{0, firstDelay, 0}, s.delays); diff != "" {
		t.Error(diff)
	}
}

func TestSupervisorGivesUp(t *testing.T) {
	t.Parallel()
	before := newStage(false, []string{"exit", "3"})
	if err := before.run(t.Context()); err == nil || len(before.again) != 1 {
		t.Errorf("death before ready: %v, %d runs", err, len(before.again))
	}
	never := newStage(true, []string{"exit", "3"})
	never.noRestart = true
	if err := never.run(t.Context()); err == nil || len(never.again) != 1 {
		t.Errorf("no restart: %v, %d runs", err, len(never.again))
	}
	missing := newStage(true)
	missing.command = func(bool) *exec.Cmd { return exec.Command("/no/such/file") }
	missing.noRestart = true
	if err := missing.run(t.Context()); err == nil {
		t.Error("a daemon that cannot be started")
	}
}

// A cancelled supervisor stops its daemon first.
func TestSupervisorStops(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	s := newStage(true)
	s.command = func(bool) *exec.Cmd {
		cmd := helper("wait")
		stdin, err := cmd.StdinPipe() // held open: only the signal ends it
		if err != nil {
			t.Error(err)
		}
		t.Cleanup(func() { stdin.Close() })
		cancel()
		return cmd
	}
	if err := s.run(ctx); err != nil {
		t.Error(err)
	}
	// It also stops while it waits to restart the daemon.
	ctx, cancel = context.WithCancel(t.Context())
	s = newStage(true, []string{"exit", "1"})
	s.after = func(time.Duration) <-chan time.Time {
		cancel()
		return nil
	}
	if err := s.run(ctx); err != nil {
		t.Error(err)
	}
}

func TestListen(t *testing.T) {
	for words, wantReady := range map[string]bool{"ready\n": true, "": false, "rea": false, "nonsense\n": false} {
		ready := make(chan struct{})
		ctx, cancel := context.WithCancel(t.Context())
		var answer strings.Builder
		listen(struct {
			io.Reader
			io.Writer
		}{strings.NewReader(words), &answer}, ready, cancel)
		if wait.IsClosed(ready) != wantReady || (ctx.Err() == nil) != wantReady || (answer.String() == "watching\n") != wantReady {
			t.Errorf("%q: ready %v, unwanted %v, answer %q", words, wait.IsClosed(ready), ctx.Err() != nil, answer.String())
		}
		cancel()
	}
}
