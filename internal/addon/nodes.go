package addon

import (
	"cmp"
	"net/netip"
	"slices"

	"weave.example/weave/runtime/kubernetes"
)

// address is where other nodes reach a node: its first internal address, or else an external one.
func address(n *kubernetes.Node) (netip.Addr, bool) {
	for _, kind := range []string{"InternalIP", "ExternalIP"} {
		for _, a := range n.Status.Addresses {
			if a.Type != kind {
				continue
			}
			if ip, err := netip.ParseAddr(a.Address); err == nil {
				return ip.Unmap(), true
			}
		}
	}
	return netip.Addr{}, false
}

// runs tells whether weave can run on a node.
func runs(n *kubernetes.Node) bool {
	return cmp.Or(n.Labels["kubernetes.io/os"], "linux") == "linux" && n.Labels["type"] != "virtual-kubelet"
}

// targets are the addresses of all nodes but one; never nil.
func targets(nodes []*kubernetes.Node, self string) []string {
	out := []string{}
	for _, n := range nodes {
		if a, ok := address(n); ok && n.Name != self && runs(n) {
			out = append(out, a.String())
		}
	}
	slices.Sort(out)
	return out
}

// owner is a host that owns addresses.
type owner struct {
	Peer, Nickname string
	Reachable      bool
}

// gone finds the owners that were nodes and are none any more, or were reinstalled and have come back as another peer. Hosts that never were
// nodes stay: somebody else joined them to the network.
func gone(owners []owner, wereNodes map[string]bool, nodes []*kubernetes.Node) []owner {
	isNode := map[string]bool{}
	for _, n := range nodes {
		isNode[n.Name] = true
	}
	here := map[string]bool{}
	for _, o := range owners {
		here[o.Nickname] = here[o.Nickname] || o.Reachable
	}
	return slices.DeleteFunc(slices.Clone(owners), func(o owner) bool {
		if o.Reachable || !wereNodes[o.Nickname] {
			return true
		}
		return isNode[o.Nickname] && !here[o.Nickname] // it reboots, or is cut off
	})
}
