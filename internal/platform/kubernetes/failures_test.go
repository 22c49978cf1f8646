package kubernetes

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/wait"
)

// newBoard returns a logger, and a function that waits until its only failure has a text, or with "" until it has none.
func newBoard(t *testing.T) (log *slog.Logger, shows func(text string)) {
	board, log := failure.NewBoard(slog.New(slog.DiscardHandler))
	t.Cleanup(board.Close)
	return log, func(text string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		shown := wait.Until(ctx, 10*time.Millisecond, func() bool {
			all := board.Texts()
			return len(all) == 0 && text == "" || len(all) == 1 && text != "" && strings.Contains(all[0], text)
		})
		if !shown {
			t.Fatalf("the failures are %q, want %q", board.Texts(), text)
		}
	}
}

func TestWatchFailures(t *testing.T) {
	t.Parallel()
	fake, c, d, daemon := cluster(t)
	log, shows := newBoard(t)
	secret := filepath.Join(t.TempDir(), "password")
	setSecret := func(text string) {
		if err := os.WriteFile(secret, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	setSecret("old\n")
	fake.Refuse(http.StatusForbidden)
	w := Watch{Cluster: c, Daemon: daemon, Secrets: &Secrets{File: secret}, Cache: Cache{t.TempDir()}, Log: log, Every: 50 * time.Millisecond}
	defer wait.Alongside(t.Context(), w.Run)()
	shows("cannot watch the cluster's nodes")
	fake.Refuse(0)
	d.heard(t, "POST /connect 10.99.0.2")
	shows("")

	d.heard(t, "POST /password/follow old")
	setSecret("")
	shows("the Secret has no password")
	setSecret("new\n")
	shows("")
}

func TestInstallFailure(t *testing.T) {
	t.Parallel()
	_, c, _, daemon := cluster(t)
	log, shows := newBoard(t)
	var mended atomic.Bool
	install := func() error {
		if mended.Load() {
			return nil
		}
		return errors.New("read-only file system")
	}
	p := CNIInstaller{Daemon: daemon, Cluster: c, Probe: &Probe{}, Log: log, Install: install}
	defer wait.Alongside(t.Context(), p.Run)()
	shows("cannot install the CNI plugin")
	mended.Store(true)
	shows("")
}

func TestMisspeltSettingIsFailure(t *testing.T) {
	t.Parallel()
	fake, c, _, _ := cluster(t)
	log, shows := newBoard(t)
	fake.Put(c.mapPath(), map[string]any{"data": map[string]string{"range": "10.176.0.0/12", "mut": "1400"}})
	p := &Planner{Cluster: c, Cache: Cache{t.TempDir()}, Probe: &Probe{}, Log: log}
	if _, err := p.First(t.Context()); err != nil {
		t.Fatal(err)
	}
	shows(`unknown key "mut"`)
	fake.Put(c.mapPath(), map[string]any{"data": map[string]string{"range": "10.176.0.0/12"}})
	shows("")
}
