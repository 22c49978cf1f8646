package peer

import (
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

	textSecondDaemon = "the network there has another daemon of this machine: give the port if this one is to join it too"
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
	return b != nil && (a.second && b.never || b.state == attemptConnected || !b.peer.IsZero() && m.conns.byPeer[b.peer] != nil)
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
