package peer

import (
	"net"
	"net/netip"
	"slices"
	"time"
)

// forgottenWait is how long others must have had a forgotten peer among them before we
// dial it: what they tell of one that is ending is out of date for a moment.
const forgottenWait = 3 * time.Second

// forgetTargets stops dialling targets, and the peers that they led to. Such a peer is
// dialled again when it is a target again, when it has connected with us, or when
// others that we are connected with have it among them.
func (m *Mesh) forgetTargets(texts []string) {
	k := &m.maker
	for _, t := range texts {
		for _, n := range m.peersAt(t) {
			k.forgotten[n] = true
			m.dropFromBook(n)
		}
		for _, addr := range k.addressesOf(t) {
			k.dropFromBook(addr)
			k.dropped[addr] = true
		}
	}
	old := k.targets
	k.targets = slices.DeleteFunc(slices.Clone(k.targets), func(t string) bool { return slices.Contains(texts, t) })
	m.save(keyAddresses, joinLines(k.book))
	m.targetsChanged(old)
}

// peersAt finds the peers that an operator means: those that the target led to, else
// those at its address or of its name.
func (m *Mesh) peersAt(target string) []Name {
	var out []Name
	for _, addr := range m.maker.addressesOf(target) {
		if a := m.maker.attempts[addr]; a != nil && !a.peer.IsZero() {
			out = append(out, a.peer)
		}
	}
	if len(out) > 0 {
		return out
	}
	host := target
	if h, _, err := net.SplitHostPort(target); err == nil && hasPort(target) {
		host = h
	}
	ip, _ := netip.ParseAddr(unbracket(host))
	for n, s := range m.topo.crdt.records {
		c := m.conns.byPeer[n]
		if n != m.cfg.Name && (s.Record.Nickname == host || c != nil && ip.IsValid() && c.remote.Addr() == ip.Unmap()) {
			out = append(out, n)
		}
	}
	return out
}

// dropFromBook removes the addresses of a peer from what the next start may dial.
func (m *Mesh) dropFromBook(n Name) {
	k := &m.maker
	for addr, a := range k.attempts {
		if a.peer == n || a.to == n {
			k.dropFromBook(addr)
		}
	}
	if c := m.conns.byPeer[n]; c != nil {
		k.dropFromBook(c.bookAddress())
	}
	if s := m.topo.crdt.get(n); s != nil {
		for _, addr := range s.Record.Addresses {
			k.dropFromBook(addr)
		}
	}
}

func (k *maker) dropFromBook(addr string) {
	delete(k.known, addr)
	k.book = slices.DeleteFunc(slices.Clone(k.book), func(s string) bool { return s == addr })
}
