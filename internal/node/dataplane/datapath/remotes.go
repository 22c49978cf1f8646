package datapath

import (
	"iter"
	"net/netip"
	"slices"

	"weave.example/weave/peer"
	"weave.example/weave/stack"
)

// remotePage is how many ports a page of remotes has.
const remotePage = 64

// remotes is an immutable index of peers by port. Port numbers are assigned in sequence and become sparse over time, so empty pages are
// nil.
type remotes []*[remotePage]*Remote

// NewRemotes builds the index from a map by port.
func NewRemotes[P any](ports map[stack.Port]P, remoteOf func(P) *Remote) remotes {
	most := -1
	for port := range ports {
		most = max(most, int(port-FirstRemotePort)/remotePage)
	}
	all := make(remotes, most+1, peer.RoundCapacity(most+1))
	for port, p := range ports {
		i := int(port - FirstRemotePort)
		page := &all[i/remotePage]
		if *page == nil {
			*page = new([remotePage]*Remote)
		}
		(*page)[i%remotePage] = remoteOf(p)
	}
	return all
}

// Of returns the peer at port p, or nil.
func (r remotes) Of(p stack.Port) *Remote {
	i := uint(p) - uint(FirstRemotePort) // a local port wraps around and is out of range
	if page := i / remotePage; page < uint(len(r)) && r[page] != nil {
		return r[page][i%remotePage]
	}
	return nil
}

// All iterates over the peers in port order.
func (r remotes) All() iter.Seq[*Remote] {
	return func(yield func(*Remote) bool) {
		for _, page := range r {
			if page == nil {
				continue
			}
			for _, p := range page {
				if p != nil && !yield(p) {
					return
				}
			}
		}
	}
}

// Allowlist restricts a host launched with --no-discovery: it sends nothing, not even a reply, to an address that no control connection leads
// to. A nil Allowlist restricts nothing. It is immutable.
type Allowlist struct {
	Addrs []netip.Addr // remote addresses of control connections
}

// stranger reports whether Allowlist forbids a reply to from. by is the authenticated sender, or nil if that is not known yet. A connected
// peer may use any address, because it may have moved.
func (t *Table) stranger(from netip.AddrPort, by *Remote) bool {
	return t.Allowlist != nil && !IsSynthetic(from) && !slices.Contains(t.Allowlist.Addrs, from.Addr()) && (by == nil || !slices.Contains(t.Linked, by))
}
