package peer

import (
	"net/netip"
	"slices"
	"time"
)

// Trust is agreed on the control connection, which takes any address that works after an outage. A connection outside the trusted subnets
// is therefore replaced as soon as the data path finds its peer inside them.

// homeAge is the age from which a connection is replaced. The other end, which may have joined it later, must see replaceAge too.
const homeAge = replaceAge + 2*time.Second

// wantHomes marks the trusted addresses of the neighbours that are connected elsewhere as wanted.
func (m *Mesh) wantHomes() {
	k := &m.dialler
	for n, c := range m.conns.byPeer {
		p := m.conns.path(n)
		if m.trusts(c) || !m.trustsAddress(p.Trusted.Addr()) || p.distrusts || k.forgotten[n] {
			continue
		}
		if due := c.joinedAt.Add(homeAge); m.now.Before(due) {
			k.next = earlier(k.next, due)
			continue
		}
		addr, isTarget := k.targetAt(p.Trusted)
		if isTarget || !m.cfg.NoDiscovery && !k.dropped[addr] {
			k.want(addr, m.now).home = true
		}
	}
}

// targetAt returns the target that has led to an address, or else the address itself.
func (k *dialler) targetAt(at netip.AddrPort) (addr string, found bool) {
	for _, t := range k.targets {
		for _, addr := range k.addressesOf(t) {
			if a := k.attempts[addr]; a != nil && a.remote == at {
				return addr, true
			}
		}
	}
	return at.String(), false
}

// targetAddresses returns the addresses at which the targets have led to each peer.
func (k *dialler) targetAddresses() map[Name][]netip.AddrPort {
	all := map[Name][]netip.AddrPort{}
	for _, a := range k.attempts {
		if a.explicit && !a.peer.IsZero() {
			all[a.peer] = append(all[a.peer], a.remote)
		}
	}
	for _, list := range all {
		slices.SortFunc(list, netip.AddrPort.Compare)
	}
	return all
}

// noteDistrust records at the end of a connection that only we trusted it. Two hosts that trust different links would otherwise take the
// connection from each other for ever.
func (m *Mesh) noteDistrust(c *conn) {
	r := &c.record.Record
	if m.trusts(c) && !m.trustedBy(r) && m.lists(r) && m.now.Sub(c.joinedAt) >= replaceAge {
		p := m.conns.path(c.peer)
		p.incarnation = c.incarnation
		p.distrusts = true
		m.conns.paths[c.peer] = p
	}
}
