package lab_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// Close reports a crash in the log of any daemon, also if the log was deleted, and a crash of any command.
func TestCloseReportsCrashes(t *testing.T) {
	if err := lab.Available(); err != nil {
		skip.Because(t, err)
	}
	type run = func(args ...string) lab.Result
	machine := func(t *testing.T, h *lab.Host) *lab.Machine {
		disk := t.TempDir()
		m, err := h.NewMachine(disk)
		if errors.Is(err, lab.ErrNoEngines) {
			skip.Because(t, err)
		}
		if err = errors.Join(err, os.Chmod(filepath.Dir(disk), 0o755)); err != nil {
			t.Fatal(err)
		}
		return m
	}
	// Each place returns a way to run commands, and its state directory.
	for name, place := range map[string]func(*testing.T, *lab.Host) (run, string){
		"host": func(t *testing.T, h *lab.Host) (run, string) {
			return func(args ...string) lab.Result { return h.Run(t.Context(), nil, "", args[0], args[1:]...) }, h.StateDir
		},
		"user": func(t *testing.T, h *lab.Host) (run, string) {
			u, err := h.NewUser()
			if err != nil {
				skip.Because(t, err)
			}
			return u.Run, u.StateDir()
		},
		"machine":        func(t *testing.T, h *lab.Host) (run, string) { return machine(t, h).Run, "/var/lib/weave" },
		"machine's user": func(t *testing.T, h *lab.Host) (run, string) { return machine(t, h).AsUser, ".local/state/weave" },
	} {
		t.Run(name, func(t *testing.T) {
			l, err := lab.New(lab.Config{Hosts: 1})
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			run, dir := place(t, l.Hosts[0])
			for _, script := range []string{
				`mkdir -p "$0" && echo 'WARNING: DATA RACE' >"$0/weave.log.1" && : >"$0/weave.log"`,
				`echo 'panic: at the end' >>"$0/weave.log" && rm "$0"/weave.log*`,
				`printf 'fatal %s: of a command' error >&2`,
			} {
				if r := run("sh", "-c", script, dir); r.RC != 0 {
					t.Fatal(r)
				}
			}
			err = l.Close()
			for _, want := range []string{"weave.log.1: WARNING: DATA RACE", "weave.log: panic: at the end", "fatal error: of a command"} {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("Close = %v, want %q in it", err, want)
				}
			}
		})
	}
}

func TestRefusedJoinIsACrash(t *testing.T) {
	const refused = `msg="refused a request of dockerd" what=`
	for line, want := range map[string]int{refused + "/NetworkDriver.Join": 1, refused + "/IpamDriver.RequestAddress": 0, "/NetworkDriver.Join": 0} {
		if got := lab.Crashes(line); len(got) != want {
			t.Errorf("Crashes(%q) = %q, want %d reports", line, got, want)
		}
	}
}
