package peer

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"
)

const (
	// politeDelay is how long the peer with the higher name waits before it dials a missing link. Both ends learn of the link at about the
	// same time. The delay usually avoids a second connection, yet one open direction is still enough.
	politeDelay = time.Second
	// staggerDelay separates the attempts at a peer's addresses (compare RFC 8305, "Happy Eyeballs").
	staggerDelay = 250 * time.Millisecond
	// maxCandidates limits how many addresses of one peer are dialled.
	maxCandidates = 8
)

// reviewAttempts updates the attempts from the targets and the topology, and dials those that are due.
func (m *Mesh) reviewAttempts() {
	k := &m.dialler
	k.dirty = false
	k.next = time.Time{}
	var absent []string
	for addr, a := range k.attempts {
		if !a.present && a.fails >= maxFailures {
			absent = append(absent, addr)
		}
		a.wanted, a.explicit, a.portless, a.to, a.sibling, a.second = false, false, false, Name{}, "", false
		a.present = false
		a.unlikely = false
		a.home = false
		a.polite = false
	}
	if !m.left {
		m.wantTargets()
		if !m.cfg.NoDiscovery {
			m.wantPeers()
			for addr := range k.known {
				k.want(addr, m.now)
			}
			m.wantLost()
		}
		m.wantHomes()
	}
	slices.Sort(absent) // each draws a random delay, and a seed must repeat them
	for _, addr := range absent {
		if a := k.attempts[addr]; a.present { // the outage is over
			a.backoff, a.next = retryStart, m.now.Add(m.firstDelay(a.to, chosenRing))
		}
	}
	k.openTargets, k.openOthers = 0, 0
	var due []string
	for _, addr := range k.sortedAddresses() {
		a := k.attempts[addr]
		if a.state == attemptDialling {
			k.countOpen(a)
		}
		if a.state != attemptWaiting {
			continue
		}
		if !a.wanted {
			delete(k.attempts, addr)
			m.stale = true
			continue
		}
		if a.never || !a.home && (m.served(addr, a) || m.siblingServes(a) || m.settled(a)) {
			continue
		}
		k.countOpen(a)
		if m.now.Before(a.due()) {
			k.next = earlier(k.next, a.due())
			continue
		}
		due = append(due, addr)
	}
	m.dialDue(due)
}

// dialDue dials the addresses whose turn it is, the longest due first.
func (m *Mesh) dialDue(due []string) {
	if len(due) == 0 {
		return
	}
	k := &m.dialler
	slices.SortStableFunc(due, func(a, b string) int { return k.attempts[a].due().Compare(k.attempts[b].due()) })
	room := m.freeSlots()
	w := m.dialWindow()
	for _, addr := range due {
		a := k.attempts[addr]
		key := m.keyAt(a)
		if !w.admits(a, key) {
			k.next = earlier(k.next, w.changes)
			continue
		}
		m.stale = true
		if room == 0 && !a.home {
			a.cause = ""
			k.failed(m, addr, a, fmt.Sprintf("Connection limit reached (%d)", m.cfg.ConnLimit))
			k.dirty = false
			k.next = earlier(k.next, a.next)
			continue
		}
		if !a.home { // its connection takes the place of another
			room--
		}
		a.state = attemptDialling
		a.began = m.now
		a.answered = false
		w.add(a, key)
		m.fx.Dial = append(m.fx.Dial, Dial{Address: addr})
	}
}

func (k *dialler) countOpen(a *attempt) {
	if a.explicit {
		k.openTargets++
	} else {
		k.openOthers++
	}
}

// freeSlots returns how many more connections may be dialled, or -1 if there is no limit.
func (m *Mesh) freeSlots() int {
	if m.cfg.ConnLimit <= 0 {
		return -1
	}
	busy := len(m.conns.byPeer)
	for _, a := range m.dialler.attempts {
		if a.state == attemptDialling || (a.state == attemptConnected && !m.conns.joinedConn(a.conn)) {
			busy++
		}
	}
	return max(0, m.cfg.ConnLimit-busy)
}

func (t *connTable) joinedConn(id ConnID) bool {
	c := t.byID[id]
	return c != nil && c.joined
}

// served reports whether dialling addr is pointless: the peer that it led to is connected, or it was given without a port and its host is
// connected.
func (m *Mesh) served(addr string, a *attempt) bool {
	if m.conns.byPeer[a.peer] != nil {
		return true
	}
	ap, err := netip.ParseAddrPort(addr)
	if err != nil {
		return false
	}
	if a.portless && m.conns.fromHost(ap.Addr()) {
		return true
	}
	for _, c := range m.conns.byPeer {
		if c.dialled == addr || (c.remote == ap && c.dialled != "") {
			return true
		}
	}
	return false
}

// want marks an address as wanted. A new attempt is not dialled before first.
func (k *dialler) want(addr string, first time.Time) *attempt {
	a := k.attempts[addr]
	if a == nil {
		a = &attempt{backoff: retryStart, next: first}
		k.attempts[addr] = a
	}
	a.wanted, a.only = true, [32]byte{}
	return a
}

// settled reports whether the other end closed the connection as unneeded and is still reachable through the network.
func (m *Mesh) settled(a *attempt) bool { return a.surplus && m.topo.crdt.reaches(a.peer) }

// wantPeers marks the addresses of unconnected peers as wanted: of all peers in a small network, of the chosen ones in a sparse network.
// This includes lasting peers that recently became unreachable.
func (m *Mesh) wantPeers() {
	missing := make(map[Name]choice)
	if m.overlay.sparse {
		maps.Copy(missing, m.overlay.dial)
	} else {
		for n, e := range m.topo.crdt.records {
			if m.topo.worthDialling(e) {
				missing[n] = chosenRing
			}
		}
	}
	maps.DeleteFunc(missing, func(n Name, _ choice) bool {
		return n == m.cfg.Name || m.conns.byPeer[n] != nil || m.dialler.forgotten[n] && !m.topo.crdt.reaches(n)
	})
	if len(missing) == 0 {
		return
	}
	observed := m.observedAddresses(missing)
	for _, n := range sortedNames(missing) {
		delay, present := m.firstDelay(n, missing[n]), m.topo.crdt.reaches(n)
		for i, addr := range m.candidates(n, observed[n]) {
			a := m.dialler.want(addr.String(), m.now.Add(delay+time.Duration(i)*staggerDelay))
			a.to, a.surplus, a.present = n, false, a.present || present
			a.polite = m.yieldsTo(n, missing[n])
			known := a.explicit || a.remote.IsValid() || slices.Contains(observed[n], addr) || slices.Contains(m.dialler.book, addr.String())
			a.unlikely = present && !known && !m.trustsAddress(addr.Addr())
		}
	}
}

// yieldsTo reports whether a missing peer dials too, and may do so first.
func (m *Mesh) yieldsTo(n Name, why choice) bool {
	return why == chosenRing && m.cfg.Name.Compare(n) > 0
}

// firstDelay returns how long to wait before dialling a peer that is found to be missing.
func (m *Mesh) firstDelay(n Name, why choice) time.Duration {
	delay := time.Duration(m.rng.Int64N(int64(staggerDelay)))
	if m.yieldsTo(n, why) {
		delay += politeDelay
	}
	if m.dialler.forgotten[n] {
		delay += forgottenWait
	}
	return delay
}

// observedAddresses collects from all records the addresses at which other peers reach the missing ones. The result is cached until the
// next reviewOverlay.
func (m *Mesh) observedAddresses(missing map[Name]choice) map[Name]addressList {
	out := m.overlay.observed
	unknown := false
	for n := range missing {
		if _, ok := out[n]; !ok {
			unknown = true
			out[n] = nil
		}
	}
	if !unknown {
		return out
	}
	reporters := make(map[Name][]Name)
	for from, s := range m.topo.crdt.records {
		for i := range s.Record.Links.Len() {
			if n := s.Record.Links.Peer(i); missing[n] != notChosen {
				reporters[n] = append(reporters[n], from)
			}
		}
	}
	for n, from := range reporters {
		slices.SortFunc(from, Name.Compare)
		out[n] = m.topo.crdt.seenAt(n, from)
	}
	return out
}

// seenAt returns up to maxCandidates addresses at which the reporters reach n.
func (t *Topology) seenAt(n Name, reporters []Name) (out addressList) {
	s := t.records[n]
	if s == nil {
		return nil
	}
	for _, from := range reporters {
		for l := range t.records[from].Record.Links.All() {
			if l.Peer == n && len(out) < maxCandidates {
				out.addLink(l, s.Record.Port)
			}
		}
	}
	return out
}

// candidates returns the addresses at which to dial a peer: first those observed by other peers, then those in its record. It omits our own
// addresses, because many hosts share one such as 172.17.0.1.
func (m *Mesh) candidates(n Name, observed addressList) addressList {
	out := slices.Clone(observed)
	out.parse(m.topo.crdt.records[n].Record.Addresses...)
	out = slices.DeleteFunc(out, func(a netip.AddrPort) bool {
		return slices.Contains(m.cfg.Addresses, a.String()) || a.Addr().IsUnspecified() || a.Addr().IsMulticast()
	})
	return out[:min(len(out), maxCandidates)]
}

// addressList collects addresses in order. It ignores those that are malformed, lack a port or are already listed.
type addressList []netip.AddrPort

func (l *addressList) add(a netip.AddrPort) {
	if a.IsValid() && a.Port() != 0 && !slices.Contains(*l, a) {
		*l = append(*l, a)
	}
}

// parse adds addresses of the form "ip:port".
func (l *addressList) parse(texts ...string) {
	for _, text := range texts {
		if a, err := netip.ParseAddrPort(text); err == nil {
			l.add(a)
		}
	}
}

// addLink adds the address at which link.Peer listens. If that peer dialled, the link shows only its source port, so port replaces it.
func (l *addressList) addLink(link Link, port uint16) {
	if link.Outbound {
		l.parse(link.Address)
	} else if a, err := netip.ParseAddrPort(link.Address); err == nil {
		l.add(netip.AddrPortFrom(a.Addr(), port))
	}
}
