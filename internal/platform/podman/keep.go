package podman

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/ticker"
	"weave.example/weave/internal/util/wait"
)

// Podman keeps each network in one file, and `podman system prune` deletes those without containers. The daemon writes the file of the
// default network itself. That is quicker than the user's next command, and runs no podman under the restrictions of a systemd unit.

const (
	// keepInterval is the time between checks for what inotify does not report, such as another machine's changes on NFS.
	keepInterval = 5 * time.Second
	// keepDelay lets a program that deletes the whole directory finish. Podman takes longer to start.
	keepDelay = 10 * time.Millisecond
)

// KeepNetwork restores the default network whenever Podman deletes it, until ctx ends. It does so only while Podman is set up for
// this daemon.
func (p *Setup) KeepNetwork(ctx context.Context, cfg config.Config, log *slog.Logger) {
	base, err := configDir()
	if err != nil || cfg.Engines.Endpoint(config.EnginePodman) == "" {
		return
	}
	if cfg.Engines.Auto && !fileutil.Exists(driverPath(base)) { // launch will not install it, but setup-podman may
		for range ticker.Every(ctx, keepInterval) {
			if fileutil.Exists(driverPath(base)) {
				break
			}
		}
	}
	path, kept := defaultNetworkPath(), ""
	watchDir(ctx, filepath.Dir(path), keepInterval, func() {
		text, err := os.ReadFile(path)
		if err == nil {
			kept = ""
			if n := parseNetwork(string(text)); n != nil && n.unfit(cfg.Addresses.DefaultSubnet.String()) == nil {
				kept = string(text)
			}
		}
		var unrestored error // the next check tries again
		defer func() {
			failure.Note(log, unrestored, "cannot restore Podman's network after its removal, so no container starts in it", "network", defaultNetwork)
		}()
		if kept == "" || !errors.Is(err, fs.ErrNotExist) {
			return
		}
		if s, err := p.find(); err != nil || !s.ours {
			kept = ""
			return
		}
		switch err := fileutil.Create(path, kept, 0o644); {
		case err != nil && !errors.Is(err, fs.ErrExist) && !errors.Is(err, fs.ErrNotExist):
			unrestored = err
		case err == nil:
			log.Info("Podman's network is restored after its removal", "network", defaultNetwork)
		}
	})
}

// watchDir calls check at once, after each change of the entries of dir, and after every interval, until ctx ends. dir need not exist.
func watchDir(ctx context.Context, dir string, interval time.Duration, check func()) {
	changed := make(chan struct{}, 1)
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err == nil { // otherwise only the interval remains
		events := os.NewFile(uintptr(fd), "inotify")
		defer wait.Alongside(ctx, func(context.Context) {
			for buf := make([]byte, 1024); ; {
				if _, err := events.Read(buf); err != nil {
					return
				}
				select {
				case changed <- struct{}{}:
				default:
				}
			}
		})()
		defer events.Close()
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for watch := -1; ctx.Err() == nil; {
		nearest := dir
		for !fileutil.IsDir(nearest) && nearest != filepath.Dir(nearest) {
			nearest = filepath.Dir(nearest)
		}
		now, _ := unix.InotifyAddWatch(fd, nearest, unix.IN_CREATE|unix.IN_CLOSE_WRITE|unix.IN_DELETE|unix.IN_MOVE)
		if watch >= 0 && watch != now {
			_, _ = unix.InotifyRmWatch(fd, uint32(watch)) // causes an event, so a directory that has appeared meanwhile is found
		}
		watch = now
		check()
		select {
		case <-ctx.Done():
		case <-tick.C:
		case <-changed:
			wait.Sleep(ctx, keepDelay)
		}
	}
}
