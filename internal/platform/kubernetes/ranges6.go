package kubernetes

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/runtime/kubernetes"
)

// keyRange6 is the key of the pods' IPv6 range in the ConfigMap.
const keyRange6 = "range-v6"

// Facts6 holds the IPv6 ranges of a dual-stack cluster.
type Facts6 struct {
	Pods  netip.Prefix   // kubeadm's podSubnet; invalid if unknown
	Parts []netip.Prefix // the podCIDRs of all nodes, sorted
	Own   netip.Prefix   // the podCIDR of this node
	Nodes []netip.Prefix // the nodes' addresses, and the subnets of this node's addresses
}

// facts6 collects the nodes' IPv6 ranges and addresses.
func facts6(nodes []*kubernetes.Node, self string) Facts6 {
	var f Facts6
	for _, n := range nodes {
		if p := first6(podRanges(n)); p.IsValid() {
			if f.Parts = append(f.Parts, p); n.Name == self {
				f.Own = p
			}
		}
		for _, text := range n.Status.Addresses {
			if a, err := netip.ParseAddr(text.Address); err == nil && a.Is6() {
				f.Nodes = append(f.Nodes, netip.PrefixFrom(a, a.BitLen()))
			}
		}
	}
	slices.SortFunc(f.Parts, netip.Prefix.Compare)
	local, _ := net.InterfaceAddrs() // on failure only the nodes' addresses are avoided
	for _, a := range local {
		if p, err := netip.ParsePrefix(a.String()); err == nil && slices.Contains(f.Nodes, netip.PrefixFrom(p.Addr(), 128)) {
			f.Nodes = append(f.Nodes, p.Masked())
		}
	}
	return f
}

// first6 returns the first IPv6 range of a list.
func first6(list []netip.Prefix) netip.Prefix {
	for _, p := range list {
		if p.Addr().Is6() {
			return p
		}
	}
	return netip.Prefix{}
}

// longest6 returns the longest IPv6 prefix length with as many addresses as range4.
func longest6(range4 netip.Prefix) int { return 96 + range4.Bits() }

// check6 returns an error if r cannot be the pods' IPv6 range. Pods treat all of r as on-link, so services and nodes must be outside it.
func (f Facts) check6(r, range4 netip.Prefix) error {
	const remedy = "choose another as " + keyRange6 + " in the ConfigMap " + mapName
	if r.Bits() > longest6(range4) {
		return fmt.Errorf("the IPv6 range %s of pods is smaller than the IPv4 range %s: %s, a /%d or larger", r, range4, remedy, longest6(range4))
	}
	if i := slices.IndexFunc(f.Services, r.Overlaps); i >= 0 {
		return fmt.Errorf("the IPv6 range %s of pods overlaps that of services, %s: %s", r, f.Services[i], remedy)
	}
	if i := slices.IndexFunc(f.V6.Nodes, r.Overlaps); i >= 0 {
		return fmt.Errorf("the IPv6 range %s of pods overlaps the nodes' network, %s: %s", r, f.V6.Nodes[i], remedy)
	}
	return nil
}

// choose6 returns the cluster's IPv6 range of pods, or the largest part of it around a podCIDR that check6 accepts.
// It returns the zero Prefix if no part qualifies.
func (f Facts) choose6(range4 netip.Prefix) netip.Prefix {
	whole, parts := f.V6.Pods, f.V6.Parts
	if !whole.IsValid() {
		whole = cover6(parts)
	}
	if !whole.IsValid() {
		return whole
	}
	parts = append(slices.Clip(parts), whole)
	for bits := min(whole.Bits(), longest6(range4)); bits <= longest6(range4); bits++ {
		for _, p := range parts {
			if r := netip.PrefixFrom(p.Addr(), bits).Masked(); r.Overlaps(whole) && f.check6(r, range4) == nil {
				return r
			}
		}
	}
	return netip.Prefix{}
}

// cover6 guesses the range that podCIDRs were cut from. It has room for 256 of them, or for up to 65,536, which is Kubernetes' limit,
// if that is needed to contain them all.
func cover6(parts []netip.Prefix) netip.Prefix {
	if len(parts) == 0 {
		return netip.Prefix{}
	}
	return widen(parts, parts[0].Bits()-8, max(parts[0].Bits()-16, 0))
}

// agreed6 returns the IPv6 range that all nodes share. The first node chooses it, unless the user did.
func (c *Cluster) agreed6(ctx context.Context, facts Facts, range4 netip.Prefix) (netip.Prefix, error) {
	for {
		var m configMap
		if err := c.optional(ctx, c.mapPath(), &m); err != nil { // --ipalloc-range works without the ConfigMap
			return netip.Prefix{}, err
		}
		if text := strings.TrimSpace(m.Data[keyRange6]); text != "" {
			r, err := netip.ParsePrefix(text)
			if a := r.Masked().Addr(); err != nil || !a.Is6() || a.Is4In6() || !a.IsGlobalUnicast() {
				return r, fmt.Errorf("the ConfigMap %s in %s has the %s %q, should look like fd00:10:244::/56", mapName, c.Client.Namespace(), keyRange6, text)
			}
			return r.Masked(), facts.check6(r.Masked(), range4)
		}
		r := facts.choose6(range4)
		if !r.IsValid() || m.Name == "" {
			return r, nil
		}
		if lost, err := c.propose(ctx, m, keyRange6, r); !lost {
			return r, err
		}
	}
}

// V6 returns the first IPv6 address for this node's pods, with the prefix length of Range6. That is the start of the node's podCIDR if
// Range6 contains it, and otherwise the start of Range6. The result is invalid if the cluster has no IPv6 range.
func (p Plan) V6() netip.Prefix {
	if p.Range6.Contains(p.Part6.Addr()) {
		return netip.PrefixFrom(p.Part6.Addr(), p.Range6.Bits())
	}
	return p.Range6
}

// Warning explains why pods do not get addresses of the node's IPv6 podCIDR. It is empty if they do, or if the node has none.
func (p Plan) Warning() string {
	switch {
	case !p.Part6.IsValid() || p.Range6.Contains(p.Part6.Addr()):
		return ""
	case p.Range6.IsValid():
		return fmt.Sprintf("this node's podCIDR %s is outside the %s of the ConfigMap %s: its pods get addresses of %s", p.Part6, keyRange6, mapName, p.Range6)
	}
	return fmt.Sprintf("this node's podCIDR %s overlaps the network of nodes or services: its pods get unique local IPv6 addresses, "+
		"unless the ConfigMap %s has a %s", p.Part6, mapName, keyRange6)
}
