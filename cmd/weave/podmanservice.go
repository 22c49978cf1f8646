package main

import (
	"context"
	"os"
	"path/filepath"
	"slices"
)

// reloadingPodman calls install, which writes files below Podman's configuration directory base. Podman's service reads its settings only
// when it starts. If they have changed, reloadingPodman restarts the service, or tells the user to. Containers survive that.
//
// unit is as for prepareEngines.
func (inv *invocation) reloadingPodman(ctx context.Context, base string, unit bool, install func() error) error {
	settings := func() (texts []string) {
		for _, file := range confFiles(base) {
			texts = append(texts, textOf(file))
		}
		return texts
	}
	before := settings()
	if err := install(); err != nil || slices.Equal(before, settings()) || !podmanServiceListens() {
		return err
	}
	restart := []string{"try-restart", "podman.service"}
	if unit { // the service may be ordered after this unit, which is not ready yet
		restart = append(restart, "--no-block")
	}
	_, err := systemctl(ctx, "is-active", "podman.service", "podman.socket")
	if err == nil {
		_, err = systemctl(ctx, restart...)
	}
	if err != nil {
		inv.warn("Podman's service does not know weave's hook and driver until you restart it")
	}
	return nil
}

// podmanServiceListens reports whether the usual socket of this user's Podman service accepts connections.
func podmanServiceListens() bool {
	run := "/run"
	if os.Geteuid() != 0 {
		run = os.Getenv("XDG_RUNTIME_DIR")
	}
	sockets, _ := os.ReadFile("/proc/net/unix") // without it no service is found
	return slices.Contains(listening(string(sockets), "podman.sock"), filepath.Join(run, "podman"))
}
