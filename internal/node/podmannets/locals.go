package podmannets

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"weave.example/weave/runtime/networks"
)

// UsualDir returns the directory of the current user's networks in a Podman that is not configured otherwise.
func UsualDir() string {
	if os.Geteuid() == 0 {
		return "/etc/containers/networks"
	}
	return filepath.Join(cmp.Or(os.Getenv("XDG_DATA_HOME"), filepath.Join(os.Getenv("HOME"), ".local", "share")), "containers", "storage", "networks")
}

// reportLocals tells the catalogue the subnets of Podman's other networks. Those have a bridge only while containers run, and never one
// on the host without root, so the host's routes do not show them. n.mu must be held.
func (n *Networks) reportLocals() {
	changed := false
	for dir, had := range n.dirs {
		var now time.Time
		if info, err := os.Stat(dir); err == nil {
			now = info.ModTime()
		}
		// Podman creates a file before it writes it, and that does not change the directory's time again.
		n.dirs[dir], changed = now, changed || !now.Equal(had) || time.Since(now).Abs() < 2*pollInterval
	}
	if !changed {
		return
	}
	var list []networks.Local
	for _, dir := range slices.Sorted(maps.Keys(n.dirs)) {
		entries, _ := os.ReadDir(dir) // Podman may not be installed
		for _, e := range entries {
			if strings.HasSuffix(e.Name(), ".json") {
				list = append(list, localsIn(filepath.Join(dir, e.Name()))...)
			}
		}
	}
	n.cfg.Catalogue.SetLocals(engine, list)
}

// watch adds a directory of Podman's networks to those that reportLocals reads. n.mu must be held.
func (n *Networks) watch(dir string) {
	if _, known := n.dirs[dir]; !known && filepath.IsAbs(dir) {
		n.dirs[dir] = time.Time{}
	}
}

// localsIn returns the subnets in a network's file, unless the network is weave's or the file is invalid.
func localsIn(path string) (list []networks.Local) {
	var net struct {
		Name, Driver string
		Subnets      []struct{ Subnet netip.Prefix }
	}
	text, _ := os.ReadFile(path)
	if json.Unmarshal(text, &net) != nil || net.Driver == "weave" || net.Driver == "weavemesh" {
		return nil
	}
	for _, s := range net.Subnets {
		list = append(list, networks.Local{Subnet: s.Subnet, User: "Podman's network " + net.Name})
	}
	return list
}
