package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/ticker"
)

// Podman keeps each network in one file, and `podman system prune` deletes those without containers. The daemon writes the file of the
// network weave itself. That is quicker than the user's next command, and runs no podman under the restrictions of a systemd unit.

const (
	// keepInterval is the time between checks for what inotify does not report, such as another machine's changes on NFS.
	keepInterval = 5 * time.Second
	// keepDelay lets a program that deletes the whole directory finish. Podman takes longer to start.
	keepDelay = 10 * time.Millisecond
)

// keepCommonNetwork restores the network weave whenever Podman deletes it, until ctx ends. It does so only while Podman is set up for
// this daemon.
func (inv *invocation) keepCommonNetwork(ctx context.Context, cfg config.Config, log *slog.Logger) {
	base, err := podmanConfig()
	if err != nil || cfg.Engines.Endpoint(config.EnginePodman) == "" {
		return
	}
	if cfg.Engines.Auto && !exists(driverPath(base)) { // launch will not install it, but setup-podman may
		for range ticker.Every(ctx, keepInterval) {
			if exists(driverPath(base)) {
				break
			}
		}
	}
	path, kept := commonNetworkPath(), ""
	watchDir(ctx, filepath.Dir(path), keepInterval, func() {
		text, err := os.ReadFile(path)
		if err == nil {
			var n podmanNetwork
			if kept = ""; json.Unmarshal(text, &n) == nil && n.unfit(cfg.Addresses.DefaultSubnet.String()) == nil {
				kept = string(text)
			}
		}
		if kept == "" || !errors.Is(err, fs.ErrNotExist) {
			return
		}
		if s, err := inv.findPodmanSetup(); err != nil || !s.ours {
			kept = ""
		} else if createFile(path, kept, 0o644) == nil { // otherwise the next check tries again
			log.Info("Podman's network is restored after its removal", "network", commonNetwork)
		}
	})
}

// watchDir calls check at once, after each change of the entries of dir, and after every interval, until ctx ends. dir need not exist.
func watchDir(ctx context.Context, dir string, interval time.Duration, check func()) {
	changed := make(chan struct{}, 1)
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err == nil { // otherwise only the interval remains
		events := os.NewFile(uintptr(fd), "inotify")
		defer alongside(ctx, func(context.Context) {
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
	tick := ticker.New(interval)
	defer tick.Stop()
	for watch := -1; ctx.Err() == nil; {
		nearest := dir
		for !isDir(nearest) && nearest != filepath.Dir(nearest) {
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
			sleep(ctx, keepDelay)
		}
	}
}

// writeCommonNetwork is like createCommonNetwork, but writes the file that `podman network create` would.
func writeCommonNetwork(subnet string) error {
	path := commonNetworkPath()
	var n podmanNetwork
	if json.Unmarshal([]byte(textOf(path)), &n) == nil {
		if err := n.unfit(subnet); err == nil || !n.madeByLaunch() {
			return err
		}
	}
	return generatedFile{path, indentedJSON(map[string]any{
		"name": commonNetwork, "id": newInstance(), "driver": podmanDrivers[0], "created": time.Now(), "dns_enabled": true,
		"subnets": []map[string]string{{"subnet": subnet}}, "ipam_options": map[string]string{"driver": podmanDrivers[0]},
		"labels": map[string]string{launchLabel: "true"},
	}), 0o644}.write()
}

// commonNetworkPath returns the path of the file in which Podman keeps the network weave.
func commonNetworkPath() string {
	base, _ := podmanConfig() // without it, the system's configuration decides
	return filepath.Join(networkDir(os.Getenv, os.Geteuid(), "/usr/share/containers", "/etc/containers", base), commonNetwork+".json")
}

// networkDir returns the directory of a user's networks. See containers.conf(5) and containers-storage.conf(5). configs lists the
// directories of those files, the user's last.
func networkDir(getenv func(string) string, uid int, configs ...string) string {
	files := confFiles(configs...)
	if file := getenv("CONTAINERS_CONF"); file != "" {
		files = []string{file}
	}
	if dir := lastSetting("network_config_dir", files...); dir != "" || uid == 0 {
		return cmp.Or(dir, "/etc/containers/networks")
	}
	var storage []string
	for _, dir := range configs {
		storage = append(storage, filepath.Join(dir, "storage.conf"))
	}
	own := cmp.Or(getenv("CONTAINERS_STORAGE_CONF"), storage[len(storage)-1])
	root := os.Expand(cmp.Or(lastSetting("graphroot", own), lastSetting("rootless_storage_path", append(storage, own)...)), func(name string) string {
		if name == "UID" {
			return strconv.Itoa(uid)
		}
		return getenv(name)
	})
	data := cmp.Or(getenv("XDG_DATA_HOME"), filepath.Join(getenv("HOME"), ".local", "share"))
	return filepath.Join(cmp.Or(root, filepath.Join(data, "containers", "storage")), "networks")
}

// lastSetting returns the string that the last of some TOML files assigns to key, or "".
func lastSetting(key string, files ...string) string {
	line := regexp.MustCompile(`(?m)^\s*` + key + `\s*=\s*["']([^"'\n]*)`)
	for _, file := range slices.Backward(files) {
		if m := line.FindStringSubmatch(textOf(file)); m != nil {
			return m[1]
		}
	}
	return ""
}
