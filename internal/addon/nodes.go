package addon

import (
	"cmp"
	"net/netip"
	"slices"

	"weave.example/weave/runtime/kubernetes"
)

// address returns the address at which other nodes reach n: its first internal address, or else an external one.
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

// canRunWeave reports whether weave can run on a node.
func canRunWeave(n *kubernetes.Node) bool {
	return cmp.Or(n.Labels["kubernetes.io/os"], "linux") == "linux" && n.Labels["type"] != "virtual-kubelet"
}

// targets returns the sorted addresses of all nodes except self. The result is never nil.
func targets(nodes []*kubernetes.Node, self string) []string {
	out := []string{}
	for _, n := range nodes {
		if a, ok := address(n); ok && n.Name != self && canRunWeave(n) {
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

// gone returns the owners whose nodes were deleted, or were reinstalled and have returned as another peer. It skips hosts that never were
// nodes, because the add-on did not connect them.
func gone(owners []owner, everSeen map[string]bool, nodes []*kubernetes.Node) []owner {
	isNode := map[string]bool{}
	for _, n := range nodes {
		isNode[n.Name] = true
	}
	here := map[string]bool{}
	for _, o := range owners {
		here[o.Nickname] = here[o.Nickname] || o.Reachable
	}
	return slices.DeleteFunc(slices.Clone(owners), func(o owner) bool {
		if o.Reachable || !everSeen[o.Nickname] {
			return true
		}
		return isNode[o.Nickname] && !here[o.Nickname] // it is rebooting or partitioned
	})
}
