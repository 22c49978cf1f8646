package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/cmd/weave/cli/clitest"
	"weave.example/weave/internal/view/console"
)

// A client whose configuration is lost does not stay, and neither does its image. The test runs a process, which SIGPIPE could kill.
func TestClientAddWithoutOutput(t *testing.T) {
	f := &clitest.Clients{}
	clitest.ServeClients(t, f)
	r, pipe, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	r.Close()
	defer pipe.Close()
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer full.Close()
	for cause, out := range map[string]*os.File{"broken pipe": pipe, "no space left on device": full} {
		image := filepath.Join(t.TempDir(), "phone.png")
		var errs bytes.Buffer
		cmd := exec.Command("weave", "client", "add", "Phone", "--png", image)
		cmd.Stdout, cmd.Stderr = out, &errs
		if err := cmd.Run(); cmd.ProcessState.ExitCode() != console.CodeFailed || !strings.HasSuffix(errs.String(), cause+"\nThe client phone was removed again.\n") {
			t.Errorf("%s: %v, %q", cause, err, &errs)
		}
		if _, err := os.Stat(image); err == nil || len(f.ListClients()) > 0 {
			t.Errorf("%s: the image (%v) or the client (%v) is left", cause, err, f.ListClients())
		}
	}
}
