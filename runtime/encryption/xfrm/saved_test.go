package xfrm

import (
	"bytes"
	"errors"
	"os/exec"
	"testing"

	"weave.example/weave/internal/testing/nstest"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/runtime/netlink/netns"
)

// The table loads from a saved ruleset.
func TestSavedTable(t *testing.T) {
	if _, err := exec.LookPath("nft"); err != nil {
		skip.Because(t, err)
	}
	ns, err := netns.Open(nstest.New(t, nil))
	if err != nil {
		t.Fatal(err)
	}
	defer ns.Close()
	var errs bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "nft list ruleset >saved && nft flush ruleset && nft -f ./saved")
	cmd.Dir, cmd.Stderr = t.TempDir(), &errs
	if err := errors.Join(ProbeRules(New(ns, "weave", nil)), ns.Do(cmd.Run)); err != nil {
		t.Errorf("%v: %s", err, &errs)
	}
}
