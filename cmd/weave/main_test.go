package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"weave.example/weave/cmd/weave/cli"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/internal/util/wait"
)

// TestMain lets test scripts and child processes run this binary under two names. weave is the program, and weave-fake is the program with
// a fake node.
func TestMain(m *testing.M) {
	os.Setenv("GORACE", noExitPause)
	cli.CompletionTimeout = testTimeout
	testscript.Main(m, map[string]func(){
		"weave":      main,
		"weave-fake": func() { os.Exit(mainWith(launch.Host{RunNode: runFakeNode, ResetNode: resetFakeNode})) },
	})
}

// noExitPause turns off the race detector's one-second pause at the exit of each process.
const noExitPause = "atexit_sleep_ms=0"

// TestScript runs the transcripts. Beside testscript's own commands they have:
//
//	code N PROGRAM ARG…   run it and expect exit code N
//	strike                kill -9 the daemon of this script, but not its supervisor
//	unexposed WORD        fail when the command line of the daemon or its supervisor has the word
//	await LINE ARG…       repeat `weave-fake ARG…` until its output is that line
func TestScript(t *testing.T) {
	skip.UnderRace(t)
	t.Parallel()
	runScripts(t, "testdata/script/*.txtar")
}

func TestCompletionInOtherShells(t *testing.T) {
	area.In(t, area.Long)
	for _, shell := range []string{"zsh", "fish"} {
		if _, err := exec.LookPath(shell); err != nil {
			skip.Because(t, shell, "is missing: make test installs it when it is root")
		}
	}
	runScripts(t, "testdata/shells.txtar")
}

func runScripts(t *testing.T, pattern string) {
	files, err := filepath.Glob(pattern)
	if len(files) == 0 {
		t.Fatalf("no script matches %s: %v", pattern, err)
	}
	testscript.Run(t, testscript.Params{
		Files: files,
		Setup: func(env *testscript.Env) error {
			for _, name := range []string{
				"WEAVE_PASSWORD", "WEAVE_PORT", "WEAVE_MTU", "WEAVE_LAUNCH_ROLE", "WEAVE_INSTANCE", "XDG_RUNTIME_DIR", "XDG_STATE_HOME",
				"PROXY_HOST",
			} {
				env.Setenv(name, "")
			}
			// Run directories have short names: a socket's path is limited.
			run, err := os.MkdirTemp("", "weave")
			if err != nil {
				return err
			}
			env.Defer(func() { os.RemoveAll(run) })
			env.Setenv("GORACE", noExitPause)
			env.Setenv("WEAVE_STATE_DIR", filepath.Join(env.WorkDir, "state"))
			env.Setenv("WEAVE_RUN_DIR", run)
			env.Setenv("WEAVE_HTTP_ADDR", filepath.Join(run, "http"))
			env.Setenv("WEAVE_STATUS_ADDR", filepath.Join(run, "status"))
			env.Defer(func() { stopAll(run) })
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"code": scriptCode, "strike": scriptStrike, "await": scriptAwait, "unexposed": scriptUnexposed,
		},
	})
}

func scriptCode(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: code N program arg...")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	err = ts.Exec(args[1], args[2:]...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		got = exit.ExitCode()
	} else {
		ts.Check(err)
	}
	if got != want {
		ts.Fatalf("exit code %d, want %d", got, want)
	}
}

// scriptStrike kills the daemon, which is the last holder of the lock. The supervisor comes first.
func scriptStrike(ts *testscript.TestScript, _ bool, _ []string) {
	pids, err := holdersIn(ts.Getenv("WEAVE_RUN_DIR"))
	ts.Check(err)
	if len(pids) == 0 {
		ts.Fatalf("nothing runs")
	}
	process, err := os.FindProcess(pids[len(pids)-1])
	ts.Check(err)
	ts.Check(process.Kill())
}

func scriptUnexposed(ts *testscript.TestScript, _ bool, args []string) {
	pids, err := holdersIn(ts.Getenv("WEAVE_RUN_DIR"))
	ts.Check(err)
	if len(pids) != 2 {
		ts.Fatalf("want a supervisor and a daemon, have %v", pids)
	}
	for _, pid := range pids {
		line, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "cmdline"))
		ts.Check(err)
		if strings.Contains(string(line), args[0]) {
			ts.Fatalf("%q is in %q", args[0], line)
		}
	}
}

func scriptAwait(ts *testscript.TestScript, _ bool, args []string) {
	await(ts, func(context.Context) error {
		if err := ts.Exec("weave-fake", args[1:]...); err != nil || ts.ReadFile("stdout") != args[0]+"\n" {
			return fmt.Errorf("got %q, %v; want %q", ts.ReadFile("stdout"), err, args[0])
		}
		return nil
	})
}

// testTimeout bounds the wait for something that must happen. It allows for a busy machine, and costs nothing in a test that passes.
const testTimeout = time.Minute

// await calls check until it returns nil. It fails the test or the script after testTimeout.
func await(t interface{ Fatalf(string, ...any) }, check func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	var err error
	if !wait.Until(ctx, launch.PollInterval, func() bool { err = check(ctx); return err == nil }) {
		t.Fatalf("after %v: %v", testTimeout, err)
	}
}

// stopAll ends what a failed script left running.
func stopAll(run string) {
	pids, _ := holdersIn(run)
	for _, pid := range pids {
		if process, err := os.FindProcess(pid); err == nil && pid > 1 {
			_ = process.Kill()
		}
	}
}

// holdersIn returns the PIDs of the processes that hold the lock in a directory, the supervisor first.
func holdersIn(dir string) ([]int, error) { return launch.Dirs{State: dir, Run: dir}.Holders() }
