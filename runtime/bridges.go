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

// OpenMark is the packet mark by which an administrator lets packets from an engine's bridge into the network.
const OpenMark = 6783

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
	Exist  bool     // the host has a bridge of an engine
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
		if usualBridge(name) || slices.Contains(b.Named, name) {
			b.Exist = true
		} else if strings.HasPrefix(name, dockerPrefix) {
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

// BridgeRules returns the rules that keep the containers on engines' bridges from opening connections to weave's, in order. Such a
// connection would have the host's rights, whatever its container's network and the policy are. Replies, forwarded ports and packets with
// OpenMark pass.
//
// The rules match the usual names by prefix, so they hold for a new bridge at once, and without a daemon.
//
// The rules that read a packet's connection turn on connection tracking, which slows every packet. They are left out while the host
// neither has such a bridge nor translates addresses.
func BridgeRules(bridge string, exposed []Exposure, led []Forwarding, b Bridges) (rules []Rule) {
	add := func(r Rule) {
		r.Place, r.Out = Forward, bridge
		rules = append(rules, r)
	}
	if len(subnets(exposed, !b.Exist && len(led) == 0)) > 0 {
		add(Rule{Label: "answers", Established: true, Verdict: Accept})
		add(Rule{Label: "led", DNATed: true, Verdict: Accept})
	}
	add(Rule{Label: "opened", Mark: OpenMark, Verdict: Accept})
	for _, name := range b.Others {
		add(Rule{Label: "from " + name, In: name, Verdict: Accept})
	}
	for _, name := range slices.Concat(usualBridges, b.Named) {
		add(Rule{Label: "not from " + name, In: name, Verdict: Drop})
	}
	for _, prefix := range usualPrefixes {
		add(Rule{Label: "not from any " + prefix, InPrefix: prefix, Verdict: Drop})
	}
	return rules
}
