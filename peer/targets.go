package peer

import (
	"net"
	"net/netip"
	"slices"
	"time"
)

const (
	// A target without a port is dialled at our own port and, if that differs, at DefaultPort: in some networks all peers use the same
	// unusual port, in others only one does. DefaultPort is dialled when the first port has failed or has not answered for secondPort. If
	// the first port has led to a peer before, the wait is secondPortLater, as that peer may be starting.
	secondPort      = 2 * time.Second
	secondPortLater = 30 * time.Second

	textSecondDaemon = "another daemon of this machine is in that network already: give the port if this daemon should join it too"
)

// addressesOf returns the addresses, "host:port", at which a target is dialled, or nil if it is malformed.
func (k *dialler) addressesOf(target string) []string {
	first, err := ParseTarget(target, k.port)
	if err != nil {
		return nil
	}
	if hasPort(target) || k.port == DefaultPort {
		return []string{first}
	}
	second, _ := ParseTarget(target, DefaultPort)
	return []string{first, second}
}

func (m *Mesh) wantTargets() {
	k := &m.dialler
	for _, t := range k.targets {
		all := k.addressesOf(t)
		for i, addr := range all {
			first := m.now
			if i > 0 && slices.Contains(k.reached, all[0]) {
				first = first.Add(secondPortLater)
			} else if i > 0 {
				first = first.Add(secondPort)
			}
			a := k.want(addr, first)
			a.portless = !hasPort(t) && (a.portless || !a.explicit)
			if len(all) > 1 && !a.explicit {
				a.sibling, a.second = all[1-i], i > 0
			}
			a.explicit = true
		}
	}
}

// trySecond dials a target's second port at once, after the first failure of its first port.
func (k *dialler) trySecond(a *attempt, now time.Time) {
	b := k.attempts[a.sibling]
	if b != nil && b.second && b.state == attemptWaiting && b.fails == 0 && !slices.Contains(k.reached, b.sibling) {
		b.next = now
	}
}

// siblingServes reports whether a target's other port makes this attempt unnecessary: it led to a connected peer or to ourselves.
func (m *Mesh) siblingServes(a *attempt) bool {
	b := m.dialler.attempts[a.sibling]
	return b != nil && (a.second && b.never || b.state == attemptConnected || m.conns.byPeer[b.peer] != nil)
}

// isSecondDaemon reports whether c reached, through the fallback to DefaultPort, a network that another daemon on this machine is in. The
// machine then runs two networks on different ports, and the target's daemon for our network is not up yet.
func (m *Mesh) isSecondDaemon(c *conn, r *Record) bool {
	a := m.dialler.attempts[c.dialled]
	if a == nil || !a.second {
		return false
	}
	ours := make(map[netip.Addr]bool)
	for _, addr := range m.cfg.Addresses {
		if ap, err := netip.ParseAddrPort(addr); err == nil {
			ours[ap.Addr()] = true
		}
	}
	if ours[c.remote.Addr()] {
		return true
	}
	for l := range r.Links.All() {
		if ap, err := netip.ParseAddrPort(l.Address); err == nil && l.Peer != m.cfg.Name && ours[ap.Addr()] {
			return true
		}
	}
	return false
}

// resolved handles a target whose host name has new addresses. It redials the target at once unless a peer at one of them is connected.
func (m *Mesh) resolved(in Resolved) {
	if slices.ContainsFunc(in.Addresses, m.conns.fromHost) {
		return
	}
	for _, addr := range m.dialler.addressesOf(in.Target) {
		a := m.dialler.attempts[addr]
		if a == nil || a.state == attemptDialling {
			continue
		}
		if c := m.conns.byID[a.conn]; c != nil { // keep the old connection, detached from the target
			c.dialled = c.remote.String()
		}
		a.state, a.conn, a.peer = attemptWaiting, 0, Name{}
		a.never, a.surplus, a.backoff, a.next = false, false, retryStart, time.Time{}
	}
	m.dialler.touch()
}

// forgottenWait delays dialling a forgotten peer that other peers still list. Their records are briefly out of date when that peer shuts
// down.
const forgottenWait = 3 * time.Second

// forgetTargets stops dialling the targets and the peers that they led to. Such a peer is dialled again once it becomes a target again,
// connects to us, or is reachable through our neighbours.
func (m *Mesh) forgetTargets(words []string) {
	k, texts := &m.dialler, slices.Clone(words)
	for _, c := range m.topo.contacts {
		if slices.ContainsFunc(words, func(w string) bool { return !slices.Contains(k.targets, w) && matchesPeer(w, c.Name, c.Nickname) }) {
			texts = append(texts, m.targetsOf(c)...)
			k.forgotten[c.Name] = true
		}
	}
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
	m.save(keyAddresses, joinLines(k.book))
	m.setTargets(slices.DeleteFunc(slices.Clone(k.targets), func(t string) bool { return slices.Contains(texts, t) }))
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
	k.dropLost(addr)
	k.book = slices.DeleteFunc(k.book, func(s string) bool { return s == addr })
}
