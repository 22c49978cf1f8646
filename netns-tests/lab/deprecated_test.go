package lab_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"weave.example/weave/netns-tests/lab"
)

func TestDeprecatedComplaints(t *testing.T) {
	h := lab.Host{StateDir: t.TempDir()}
	log := "started\nWARNING: DATA RACE\nmain.main()\npanic: oops\n"
	if err := os.WriteFile(filepath.Join(h.StateDir, "weave.log"), []byte(log), 0o600); err != nil {
		t.Fatal(err)
	}
	want := []string{"WARNING: DATA RACE", "panic: oops"}
	if got := h.Complaints(); !slices.Equal(got, want) {
		t.Errorf("Complaints = %q, want %q", got, want)
	}
}
