package podman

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
	n.cfg.Catalogue.SetLocals(engine, n.readLocals())
}

// readLocals returns the subnets of Podman's other networks, and reports their bridges. n.mu must be held.
func (n *Networks) readLocals() (list []networks.Local) {
	var bridges []string
	for _, dir := range slices.Sorted(maps.Keys(n.dirs)) {
		entries, _ := os.ReadDir(dir) // Podman may not be installed
		for _, e := range entries {
			net, ok := readLocal(filepath.Join(dir, e.Name()))
			if !ok {
				continue
			}
			for _, s := range net.Subnets {
				list = append(list, networks.Local{Subnet: s.Subnet, User: "Podman's network " + net.Name})
			}
			if net.Driver == "bridge" && net.Options.Mode != "unmanaged" { // other interfaces are the host's
				bridges = append(bridges, net.Interface)
			}
		}
	}
	if n.cfg.Bridges != nil {
		n.cfg.Bridges(bridges)
	}
	return list
}

// labelsOf returns the labels in the file of one of weave's networks. n.mu must be held.
func (n *Networks) labelsOf(name string) map[string]string {
	for _, dir := range slices.Sorted(maps.Keys(n.dirs)) {
		if net, other := readLocal(filepath.Join(dir, filepath.Base(name)+".json")); !other && net.Name == name {
			return net.Labels
		}
	}
	return nil
}

// watch adds a directory of Podman's networks to those that reportLocals reads. n.mu must be held.
func (n *Networks) watch(dir string) {
	if _, known := n.dirs[dir]; !known && filepath.IsAbs(dir) {
		n.dirs[dir] = time.Time{}
	}
}

// local is the file of a network.
type local struct {
	Name, Driver string
	Interface    string `json:"network_interface"`
	Subnets      []struct{ Subnet netip.Prefix }
	Options      struct{ Mode string }
	Labels       map[string]string
}

// readLocal reads a network's file. It returns false if the network is weave's or the file is invalid.
func readLocal(path string) (net local, ok bool) {
	if !strings.HasSuffix(path, ".json") {
		return net, false
	}
	text, _ := os.ReadFile(path)
	err := json.Unmarshal(text, &net)
	return net, err == nil && net.Driver != "weave" && net.Driver != "weavemesh"
}
