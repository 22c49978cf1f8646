package main

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/api"
)

// A command refuses an outdated daemon before it asks that for anything but its version.
func TestOutdatedDaemon(t *testing.T) {
	dir, err := os.MkdirTemp("", "weave") // a socket's path is limited
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	t.Setenv("WEAVE_RUN_DIR", dir)
	t.Setenv("WEAVE_STATE_DIR", dir)
	l, err := net.Listen("unix", filepath.Join(dir, api.SocketName))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/version" {
			t.Errorf("the daemon got %s %s", r.Method, r.URL)
		}
		fmt.Fprintln(w, "0.5.0")
	}))
	for _, verb := range []string{"restart", "launch", "reset", "status", "expose"} {
		out, err := exec.Command("weave", verb).CombinedOutput()
		if text := string(out); err == nil || !strings.Contains(text, "0.5.0, is older than") || strings.Count(text, "Upgrade through 0.6.0") != 1 {
			t.Errorf("%s: %v, %q", verb, err, text)
		}
	}
	if out, err := exec.Command("weave", "version").Output(); err != nil || !strings.HasSuffix(string(out), "\nweave 0.5.0\n") {
		t.Errorf("version: %v, %q", err, out)
	}
}
