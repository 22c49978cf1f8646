package dataplane

import (
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/runtime/encryption"
)

const (
	// A better address must stay so for linkSteady before the kernel path returns to it. Each move doubles that time, at most linkDoublings
	// times, until there has been no better address for linkCalm. Any but the first address takes at least linkProven unless it had an
	// outage, because a busy host's first round-trip times mislead.
	linkSteady    = 4 * time.Second
	linkProven    = 2 * time.Minute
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
	lost   netip.Addr // a used address that had an outage, until the path is back there
	better netip.Addr // invalid if there is none
	since  time.Time  // when better last changed
	moves  int
}

// observe notes an outage of the used address, and its end. direct holds the addresses that answer.
func (k *fastLink) observe(direct []netip.Addr) {
	answers := slices.Contains(direct, k.used)
	switch {
	case !answers && !k.lost.IsValid():
		k.lost = k.used
	case answers && k.lost == k.used:
		k.lost = netip.Addr{}
	}
}

// leaves records that the path is on at an address, and reports whether it should move to better, which is invalid if there is none.
// first is set if better is the earliest known of the peer's usable addresses.
func (k *fastLink) leaves(now time.Time, used, better netip.Addr, first bool) bool {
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
	if steady < linkSteady<<k.moves || !first && better != k.lost && steady < linkProven {
		return false
	}
	k.moves = min(k.moves+1, linkDoublings)
	k.since = now
	return true
}

// fastLeaves reports whether a peer should leave the kernel path, to try it at a better address. froms and direct are as in fastPlace.
func (l *SessionLoop) fastLeaves(p *peerState, froms, direct []netip.Addr, now time.Time) bool {
	p.link.observe(direct)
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
	return p.link.leaves(now, l.Fast.Encryption.Underlay(at), better, slices.Index(froms, better) == 0)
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
