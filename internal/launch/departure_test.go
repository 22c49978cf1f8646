package launch

import (
	"os"
	"strconv"
	"testing"
)

// Outside a shutdown, only a signal to a plain daemon in the foreground makes its host leave.
func TestDeparture(t *testing.T) {
	for name, c := range map[string]struct {
		notify, execPID      string
		supervised, stopping bool
		leaves               bool
	}{
		"foreground":            {leaves: true},
		"job of a CI service":   {execPID: strconv.Itoa(os.Getppid()), leaves: true},
		"signal of weave stop":  {stopping: true},
		"supervised":            {supervised: true},
		"unit":                  {notify: "/notify"},
		"unit with Type=simple": {execPID: strconv.Itoa(os.Getpid())},
	} {
		t.Setenv(envNotify, c.notify)
		t.Setenv("SYSTEMD_EXEC_PID", c.execPID)
		t.Setenv("PATH", "") // hides this machine's systemctl
		h := &Host{Dirs: Dirs{Run: t.TempDir()}}
		if c.stopping {
			if err := os.WriteFile(h.Dirs.stayPath(), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if _, leaves := h.departure(c.supervised)(t.Context()); leaves != c.leaves {
			t.Errorf("%s: leaves is %v, want %v", name, leaves, c.leaves)
		}
	}
}
