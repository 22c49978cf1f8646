package dns

import (
	"net/netip"
	"slices"
)

// A NetworkedAsker is an Asker that can tell the names of its networks.
type NetworkedAsker interface {
	Asker
	// NetworkOf returns the name of its separate network that has an address, or "".
	NetworkOf(a netip.Addr) string
}

// ParseReverse returns the address that a canonical reverse name stands for.
func ParseReverse(name string) (a netip.Addr, ok bool) {
	subnet, ok := parseReverseZone(name)
	return subnet.Addr(), ok && subnet.IsSingleIP()
}

// Pointer returns the name of an address for a PTR query, or "". Of the visible addresses, that name has only those of the same holder. If
// the address is not visible, that holds for all addresses.
func (x *Index) Pointer(a netip.Addr, visible func(netip.Addr) bool) string {
	if !visible(a) {
		visible = func(netip.Addr) bool { return true }
	}
	for _, name := range x.pointers("", a, "") {
		if x.leadsTo(a, Meaning{Name: Canonical(name), Visible: visible}) {
			return name
		}
	}
	return ""
}

// pointerFor is like Pointer for an Asker, which decides what each name means.
func (x *Index) pointerFor(d Domain, a netip.Addr, by Asker) string {
	var network string
	if n, ok := by.(NetworkedAsker); ok {
		network = n.NetworkOf(a)
	}
	for _, name := range x.pointers(d, a, network) {
		if x.leadsTo(a, x.Meaning(d, Canonical(name), TypeA, by)) {
			return name
		}
	}
	return ""
}

// pointers returns the names of an address without wildcards, the best first: those added by hand, NAME.NETWORK as engines give it, the
// holders' own names, their aliases and their host names. Equals are in the order of At. d matters only if there is a network.
func (x *Index) pointers(d Domain, a netip.Addr, network string) []string {
	var added, inNetwork, own, aliases, hosts []string
	for o := range x.At(a) {
		hosts = append(hosts, o.Hosts...)
		switch {
		case IsWildcard(o.Name):
		case o.Role == Added:
			added = append(added, o.Name)
		case o.Role == Alias:
			aliases = append(aliases, o.Name)
		default:
			own = append(own, o.Name)
			if name := o.Name[:len(o.Name)-len(d)] + network; network != "" && checkName(name) == nil {
				inNetwork = append(inNetwork, name)
			}
		}
	}
	return slices.Concat(added, inNetwork, own, aliases, hosts)
}

// leadsTo reports whether a Meaning has addresses, and all of them, fit or not, belong to the holder of a.
func (x *Index) leadsTo(a netip.Addr, m Meaning) bool {
	s, _ := x.holders([]byte(m.Name))
	if m.Visible == nil || !s.shows(m.Visible) {
		return false
	}
	var holder Owned // one owner may add names to the addresses of many containers, so such entries count last
	for o := range x.At(a) {
		if holder.Entry == nil || holder.Role == Added {
			holder = o
		}
	}
	isHolder := func(o Owned) bool {
		return holder.Entry != nil && o.Origin == holder.Origin && o.OwnerID == holder.OwnerID
	}
	return !s.shows(func(b netip.Addr) bool {
		return m.Visible(b) && !slices.ContainsFunc(slices.Collect(x.At(b)), isHolder)
	})
}
