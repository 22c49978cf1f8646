package kubernetes

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/util/wait"
)

// A pod without a daemon is ready only while it waits for the end of another pod's daemon.
func TestReadyBesidePreviousPod(t *testing.T) {
	dir := t.TempDir()
	p := &Pod{Host: &launch.Host{Dirs: launch.Dirs{State: dir, Run: dir}}, probe: &Probe{needsDaemon: true}}
	ready := func() bool { return p.probe.status(t.Context(), "ready") == "ok" }
	previous, err := os.Create(filepath.Join(dir, "weave.lock"))
	if err == nil { // unlike the daemon's kind of lock, this one also excludes its own process
		err = unix.FcntlFlock(previous.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Len: 1})
	}
	if err != nil {
		t.Fatal(err)
	}
	defer previous.Close()
	if ready() {
		t.Error("the pod is ready at its start")
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- p.awaitTurn(ctx) }()
	if !wait.Until(ctx, launch.PollInterval, ready) {
		t.Fatal("the pod does not become ready beside the previous one")
	}
	previous.Close()
	if err := <-done; err != nil || ready() {
		t.Errorf("after the previous pod's end: error %v, ready %v; want neither", err, ready())
	}
}
