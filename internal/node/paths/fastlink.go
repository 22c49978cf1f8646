package paths

import (
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/runtime/encryption"
)

const (
	// A better address must stay so for linkSteady before the kernel path moves there. Each move doubles that time, at most linkDoublings
	// times, until there has been no better address for linkCalm.
	linkSteady    = 4 * time.Second
	linkDoublings = 8
	linkCalm      = 10 * time.Minute
	// linkFallback is how long after its last use an address is preferred to one that has failed its probe.
	linkFallback = time.Minute

	textBetterLink = "it moves to a better link"
)

// fastLink lets the kernel path to a peer follow the session's choice among several links.
type fastLink struct {
	used   netip.Addr // the underlay address at which the path was last on
	usedAt time.Time
	better netip.Addr // invalid if there is none
	since  time.Time  // when better last changed
	moves  int
}

// leaves records that the path is on at an address, and reports whether it should move to better, which is invalid if there is none.
func (k *fastLink) leaves(now time.Time, used, better netip.Addr) bool {
	k.used = used
	k.usedAt = now
	if better == used {
		better = netip.Addr{}
	}
	if better != k.better {
		k.better = better
		k.since = now
	}
	steady := now.Sub(k.since)
	if !better.IsValid() {
		if steady > linkCalm {
			k.moves = 0
		}
		return false
	}
	if steady < linkSteady<<k.moves {
		return false
	}
	k.moves = min(k.moves+1, linkDoublings)
	k.since = now
	return true
}

// fastLeaves reports whether a peer should leave the kernel path, to try it at a better address. froms and direct are as in fastPlace.
func (l *SessionLoop) fastLeaves(p *peerState, froms, direct []netip.Addr, now time.Time) bool {
	on, _ := l.Fast.state(p.Name)
	if !on {
		p.link.since = now
		return false
	}
	at := l.Fast.Core.At(p.Name)
	if encryption.IsTunnel(at) {
		froms = direct
	}
	var better netip.Addr
	best := p.paths.Best().Addr.Addr().Unmap()
	if len(froms) > 0 && preferred(froms, best) == best {
		better = best
	}
	return p.link.leaves(now, l.Fast.Encryption.Underlay(at), better)
}

// fastAddress chooses one of froms: the address in use, or else the preferred one. After a failed probe it returns to the address that
// worked last. The better link may block the kernel's packets, and with ESP both ends must choose the same link.
func (l *SessionLoop) fastAddress(p *peerState, froms []netip.Addr, now time.Time) netip.Addr {
	if at := l.Fast.Core.At(p.Name); slices.Contains(froms, at) {
		return at
	}
	blocked := l.Fast.Core.Trial(p.Name).Blocked.IsValid()
	if blocked && now.Sub(p.link.usedAt) < linkFallback && slices.Contains(froms, p.link.used) {
		return p.link.used
	}
	return preferred(froms, p.paths.Best().Addr.Addr().Unmap())
}

// preferred chooses one of froms: best if possible, but IPv4 before IPv6.
func preferred(froms []netip.Addr, best netip.Addr) netip.Addr {
	v4 := slices.IndexFunc(froms, netip.Addr.Is4)
	switch {
	case slices.Contains(froms, best) && (best.Is4() || v4 < 0):
		return best
	case v4 >= 0:
		return froms[v4]
	}
	return froms[0]
}
