package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/skip"
)

func TestMain(m *testing.M) {
	if name := filepath.Base(os.Args[0]); name == "demo" || programs[name] != nil {
		main()
		return
	}
	m.Run()
}

// TestDemo checks how the demo reads in a pipe. The demo checks its own claims.
func TestDemo(t *testing.T) {
	skip.UnderRace(t)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	tmp := t.TempDir()
	cmd := exec.CommandContext(t.Context(), self)
	cmd.Args[0] = "demo"
	cmd.Env = append(os.Environ(), "TMPDIR="+tmp, "WEAVE_MTU=must not reach the hosts")
	text, err := cmd.CombinedOutput()
	output := string(text)
	if reason, ok := strings.CutPrefix(output, cannotRun); ok {
		skip.Because(t, strings.TrimSpace(reason))
	}
	t.Log("\n" + output)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(output, "All checks passed") {
		t.Error("the demo ended early")
	}
	if lines := strings.Count(output, "\n"); lines > 60 {
		t.Errorf("%d lines are too many for one screen", lines)
	}
	if noise := regexp.MustCompile(`[0-9a-f]{64}|encrypted=|[\r\x1b]`).FindString(output); noise != "" {
		t.Errorf("the output contains %q", noise)
	}
	if left, _ := os.ReadDir(tmp); len(left) > 0 {
		t.Errorf("the demo left %v behind", left)
	}
}
