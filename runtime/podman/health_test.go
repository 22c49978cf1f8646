package podman

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/runtime"
)

func TestOnlyChangesOfHealthAreEvents(t *testing.T) {
	last := checks{}
	for i, c := range []struct {
		action, status string
		want           bool
	}{
		{"health_status", "healthy", true},
		{"health_status", "healthy", false},
		{"start", "", true},
		{"health_status", "healthy", true},
		{"health_status", "unhealthy", true},
	} {
		m := message{Type: "container", Action: c.action, HealthStatus: c.status}
		m.Actor.ID = "id"
		if _, got := last.event(m); got != c.want {
			t.Errorf("message %d is an event: %v", i, got)
		}
	}
}

func TestHealthWatcher(t *testing.T) {
	root, id := t.TempDir(), strings.Repeat("a", 64)
	dir := RunDir(runtime.Container{ID: id, HostsPath: "/etc/hosts", ResolvPath: filepath.Join(root, strings.Repeat("b", 64), "userdata/resolv.conf")})
	if dir != filepath.Join(root, id) {
		t.Fatalf("the directory is %q", dir)
	}
	w, err := NewHealthWatcher()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil || w.Add(dir) != nil || ReadHealth(dir) != "" {
		t.Fatal("a container without a check cannot be watched, or has a health", err)
	}
	if err := os.WriteFile(filepath.Join(dir, healthFile), []byte(`{"Status":"unhealthy","FailingStreak":3}`), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var changed string
	if err := w.Run(ctx, func(id string) { changed = id; cancel() }); err != nil || changed != id || ReadHealth(dir) != runtime.Unhealthy {
		t.Errorf("%q has changed to %q: %v", changed, ReadHealth(dir), err)
	}
}
