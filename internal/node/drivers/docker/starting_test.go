package docker

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestStartingContainers(t *testing.T) {
	const runc, standard = "runc:[2:INIT]\n", "GOMAXPROCS=\x00_LIBCONTAINER_INITTYPE=standard\x00"
	a, b := strings.Repeat("a", 64), strings.Repeat("b", 64)
	proc := t.TempDir()
	for pid, files := range map[string][3]string{
		"1":    {"systemd\n", "", "0::/init.scope\n"},
		"10":   {runc, standard, "0::/system.slice/docker-" + a + ".scope\n"},
		"11":   {runc, standard, "2:cpu:/docker/" + a + "/docker/" + b + "\n"}, // Docker in Docker
		"12":   {runc, standard, "0::/\n"},
		"13":   {runc, "_LIBCONTAINER_INITTYPE=setns\x00", "0::/docker/" + b + "\n"},
		"14":   {"nginx\n", "", "0::/docker/" + b + "\n"},
		"self": {runc, standard, ""},
	} {
		if err := os.Mkdir(filepath.Join(proc, pid), 0o755); err != nil {
			t.Fatal(err)
		}
		for i, name := range []string{"comm", "environ", "cgroup"} {
			if err := os.WriteFile(filepath.Join(proc, pid, name), []byte(files[i]), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	if diff := cmp.Diff(map[int]string{10: a, 11: b, 12: ""}, startingContainers(proc)); diff != "" {
		t.Error(diff)
	}
}

func TestShowsStart(t *testing.T) {
	for _, c := range []struct {
		version, runtime string
		want             bool
	}{
		{"28.5.2", "runc", true},
		{"29.0.0", "io.containerd.runc.v2", true},
		{"29.0.0", "crun", true},
		{"28.5.2", "crun", false},
		{"28.5.2", "runsc", false},
		{"20.10.24+dfsg1", "runc", false},
		{"dev", "runc", false},
	} {
		if got := showsStart(majorOf(c.version), c.runtime); got != c.want {
			t.Errorf("Docker %s with %s: got %v", c.version, c.runtime, got)
		}
	}
}
