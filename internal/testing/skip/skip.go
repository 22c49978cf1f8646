package skip

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// Elsewhere begins the message of a test that is left to another area. The summary does not count such a test as skipped.
const Elsewhere = "runs in another area:"

// Repeats begins the line in which a test outside the gate names the gate's test that it repeats.
const Repeats = "repeats the gate's test:"

// notesVar names the file in which Relay collects the reasons.
const notesVar = "WEAVE_TEST_SKIPS"

var noted sync.Map // of reasons

// Test is the part of testing.TB that Because needs. Property tests have it too.
type Test interface {
	Helper()
	Skip(args ...any)
}

// Because is like t.Skip, and also notes the reason.
func Because(t Test, reason ...any) {
	t.Helper()
	if !testing.Verbose() {
		Note(strings.TrimSpace(fmt.Sprintln(reason...)))
	}
	t.Skip(reason...)
}

// UnderRace ends a unit test if it is built with the race detector. Use it for tests of sizes, bounds and texts, which would take ten
// times as long and gain nothing.
func UnderRace(t Test) {
	t.Helper()
	if raceDetector {
		t.Skip(Elsewhere, "units")
	}
}

// Note reports that tests are left out for a reason.
func Note(reason string) {
	if _, before := noted.LoadOrStore(reason, true); !before {
		show(fmt.Sprintf("skip\t%s\t%s\n", strings.TrimSuffix(filepath.Base(os.Args[0]), ".test"), reason))
	}
}

// Relay returns the result of run, and then shows the notes of the processes that run started. Use it in TestMain if the tests execute
// themselves again in a PID namespace, from where they cannot see the go command.
func Relay(run func() int) int {
	if os.Getenv(notesVar) != "" {
		return run()
	}
	notes, err := os.CreateTemp("", "weave-skips-")
	if err != nil {
		return run()
	}
	defer os.Remove(notes.Name())
	defer notes.Close()
	_ = os.Setenv(notesVar, notes.Name())
	code := run()
	_ = os.Unsetenv(notesVar)
	if text, _ := os.ReadFile(notes.Name()); len(text) > 0 {
		show(string(text))
	}
	return code
}

func show(text string) {
	out, err := output()
	if err != nil {
		fmt.Fprint(os.Stderr, text)
		return
	}
	defer out.Close()
	fmt.Fprint(out, text)
}

// output opens the file of Relay, or else the standard error of the go command that runs the tests.
func output() (*os.File, error) {
	if path := os.Getenv(notesVar); path != "" {
		return os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	}
	proc := fmt.Sprintf("/proc/%d/", os.Getppid())
	if name, _ := os.ReadFile(proc + "comm"); string(name) != "go\n" {
		return nil, os.ErrNotExist
	}
	// Only a duplicate shares the offset in a regular file. Yama may forbid it; terminals and pipes can then be opened again.
	if parent, err := unix.PidfdOpen(os.Getppid(), 0); err == nil {
		defer unix.Close(parent)
		if fd, err := unix.PidfdGetfd(parent, unix.Stderr, 0); err == nil {
			return os.NewFile(uintptr(fd), "stderr"), nil
		}
	}
	if info, err := os.Stat(proc + "fd/2"); err != nil || info.Mode().IsRegular() {
		return nil, os.ErrPermission
	}
	return os.OpenFile(proc+"fd/2", os.O_WRONLY, 0)
}
