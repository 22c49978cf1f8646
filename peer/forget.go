package peer

import (
	"net"
	"net/netip"
	"slices"
	"time"
)

// forgottenWait delays dialling a forgotten peer that other peers still list. Their records are briefly out of date when that peer shuts
// down.
const forgottenWait = 3 * time.Second

// forgetTargets stops dialling the targets and the peers that they led to. Such a peer is dialled again once it becomes a target again,
// connects to us, or is reachable through our neighbours.
func (m *Mesh) forgetTargets(texts []string) {
	k := &m.dialler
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

// peersAt returns the peers that a target led to or, if there are none, the peers with its address or nickname.
func (m *Mesh) peersAt(target string) []Name {
	var out []Name
	for _, addr := range m.dialler.addressesOf(target) {
		if a := m.dialler.attempts[addr]; a != nil && !a.peer.IsZero() {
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

// dropFromBook removes a peer's addresses from the address book, so that the next start does not dial them.
func (m *Mesh) dropFromBook(n Name) {
	k := &m.dialler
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

func (k *dialler) dropFromBook(addr string) {
	delete(k.known, addr)
	k.book = slices.DeleteFunc(slices.Clone(k.book), func(s string) bool { return s == addr })
}
