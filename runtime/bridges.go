package runtime

import (
	"slices"
	"strings"
)

// The bridges of engines that have fixed names.
const (
	DockerBridge = "docker0"  // Docker's default bridge
	OutletBridge = "weaveout" // see OutletSubnet
)

// dockerPrefix and twelve hex digits are the name of the bridge of a Docker network. Other programs use the prefix too, as in br-lan.
const dockerPrefix = "br-"

var (
	usualBridges  = []string{DockerBridge, "docker_gwbridge", OutletBridge}
	usualPrefixes = []string{dockerPrefix, "podman", "cni-podman"}
)

// maxLinkName is the length limit of an interface's name, in bytes.
const maxLinkName = 15

// Bridges says which of the host's interfaces are bridges of Docker and Podman. Its zero value knows their usual names.
type Bridges struct {
	Named  []string // the bridges with other names, which need not exist
	Others []string // interfaces that only begin like Docker's bridges
}

// FindBridges returns the Bridges of a host with these interfaces, whose engines have named some of their bridges.
func FindBridges(links, named []string) (b Bridges) {
	for _, name := range named {
		if name != "" && len(name) <= maxLinkName && !usualBridge(name) {
			b.Named = append(b.Named, name)
		}
	}
	slices.Sort(b.Named)
	b.Named = slices.Compact(b.Named)
	for _, name := range slices.Sorted(slices.Values(links)) {
		if strings.HasPrefix(name, dockerPrefix) && !usualBridge(name) && !slices.Contains(b.Named, name) {
			b.Others = append(b.Others, name)
		}
	}
	return b
}

// usualBridge reports whether an engine chooses such a name by itself.
func usualBridge(name string) bool {
	if id, ok := strings.CutPrefix(name, dockerPrefix); ok {
		return len(id) == 12 && strings.Trim(id, "0123456789abcdef") == ""
	}
	return slices.Contains(usualBridges, name) || slices.ContainsFunc(usualPrefixes, func(p string) bool { return strings.HasPrefix(name, p) })
}

// split returns the rules that apply engines to the packets from the engines' bridges, and rest to all others.
//
// The rules match the usual names by prefix, so they hold for a new bridge at once, and without a daemon.
func (b Bridges) split(engines Rule, rest []Rule) (rules []Rule) {
	add := func(r Rule, name, prefix string) {
		r.In = name
		r.InPrefix = prefix
		r.Label += " at " + name + prefix
		rules = append(rules, r)
	}
	for _, name := range b.Others {
		for _, r := range rest {
			add(r, name, "")
		}
	}
	for _, name := range slices.Concat(usualBridges, b.Named) {
		add(engines, name, "")
	}
	for _, prefix := range usualPrefixes {
		add(engines, "", prefix)
	}
	return append(rules, rest...)
}
