package podman

import (
	"context"
	"log/slog"
	"os"
	"sync"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/podman"
)

// Checks implements names.HealthChecks with the files that Podman writes for each container.
type Checks struct {
	Log *slog.Logger

	mu      sync.Mutex
	files   *podman.HealthWatcher // nil until a container needs it
	running sync.WaitGroup
}

// Dir implements names.HealthChecks.
func (*Checks) Dir(c runtime.Container) string {
	if c.Engine != config.EnginePodman {
		return ""
	}
	return podman.RunDir(c)
}

// Read implements names.HealthChecks.
func (*Checks) Read(dir string) runtime.Health { return podman.ReadHealth(dir) }

// Watch implements names.HealthChecks.
func (k *Checks) Watch(ctx context.Context, dir string, changed func(id string)) {
	watch := func() error {
		if _, err := os.Stat(dir); err != nil { // the container is gone, or this daemon does not see its files
			return nil
		}
		files, err := k.watcher(ctx, changed)
		if err == nil {
			err = files.Add(dir)
		}
		return err
	}
	_ = failure.Try(ctx, k.Log, watch, "cannot watch a container's health check files, so its health is known only while Podman's service runs", "dir", dir)
}

// watcher returns the watcher of Podman's files, and starts it at the first call.
func (k *Checks) watcher(ctx context.Context, changed func(id string)) (*podman.HealthWatcher, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.files != nil {
		return k.files, nil
	}
	files, err := podman.NewHealthWatcher()
	if err != nil {
		return nil, err
	}
	k.files = files
	k.running.Go(func() {
		if err := files.Run(ctx, changed); err != nil {
			failure.Note(k.Log, err, "cannot watch Podman's health check files, so health is known only while Podman's service runs; launch weave again")
		}
	})
	return files, nil
}

// Wait returns when the watcher has ended, after the context of Watch has.
func (k *Checks) Wait() { k.running.Wait() }
