package ipam

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"weave.example/weave/peer"
)

const (
	// clockSlack is the change between two readings of a clock that counts as the delay of a message.
	clockSlack = time.Second
	maxClocks  = 1 << 10
)

// A clock is an ephemeral peer's last reading of a deputy's clock. The next reading shows how long the local clock has stood still, as
// that of a paused virtual machine does.
type clock struct {
	ahead int64 // of the local clock, in milliseconds
	state clockState
}

type clockState int

const (
	clockUnread clockState = iota // not read since another clock has jumped, or never
	clockRead                     // the reading may hide a pause
	clockTried                    // the loans are being confirmed, which would show that pause
	clockKnown                    // the leases reflect all pauses before the reading
)

// knowsClock reports whether a peer can show how old the leases are.
func (c *Core) knowsClock(n peer.Name) bool { return c.leases.clocks[n].state == clockKnown }

// canMeasure reports whether a deputy with a known clock was asked about the orphans.
func (c *Core) canMeasure() bool {
	return slices.ContainsFunc(sortedNames(c.leases.deputies), c.knowsClock)
}

// readClock ages the leases by the time that a deputy's clock has gained since its last reading.
func (c *Core) readClock(from peer.Name, m *WireMessage) {
	l := &c.leases
	shows := cmp.Or(m.GetClock(), int64(m.GetUse().GetAt()/1e6))
	if c.role() != roleEphemeral || !c.lends(from) || shows <= 0 || shows > maxLoanVersion {
		return
	}
	if len(l.clocks) >= maxClocks {
		maps.DeleteFunc(l.clocks, func(n peer.Name, _ clock) bool { return !c.isReachable(n) })
	}
	had, met := l.clocks[from]
	next := clock{shows - c.now.UnixMilli(), max(had.state, clockRead)}
	gain := next.ahead - had.ahead
	delay := c.now.Sub(time.UnixMicro(m.GetVerdict().GetVersion())) // at most
	prompt := delay < clockSlack
	state := cmp.Or(c.peers.heard[from], &peerState{})
	switch slack := clockSlack.Milliseconds(); {
	case !met:
	case had.state == clockRead, had.state == clockTried:
		return
	case gain < 0 && -gain <= delay.Milliseconds() && !prompt: // a late message only seems to lose time
		return
	case gain > slack:
		c.notePause(gain)
	case gain < -slack && prompt && state.timed && had.state == clockKnown:
		c.noteStep(-gain)
	}
	state.timed = true
	l.clocks[from] = next
	if had.state == clockKnown && max(gain, -gain) > clockSlack.Milliseconds() {
		c.outdateClocks(from, gain)
	}
}

// outdateClocks discredits the other readings after one clock has gained or lost time. Either that clock or the local one has jumped.
func (c *Core) outdateClocks(but peer.Name, gain int64) {
	l := &c.leases
	for n, one := range l.clocks {
		if n != but {
			l.clocks[n] = clock{one.ahead + max(gain, 0), clockUnread} // so that a pause counts once
		}
	}
	l.unsaved = true
	c.askClocks()
}

// askClocks asks some deputies whose clocks are unread.
func (c *Core) askClocks() {
	unread := slices.DeleteFunc(sortedNames(c.peers.reachable), func(n peer.Name) bool {
		return !c.lends(n) || c.leases.clocks[n].state != clockUnread || c.debts.owed[n] != 0
	})
	for _, n := range c.pickSome(unread, digestFan) {
		c.owe(n)
	}
}

// tryClocks confirms the loans after a new reading. The clock is known once their judges, or a deputy with a known clock, have answered.
func (c *Core) tryClocks() {
	l := &c.leases
	if len(c.debts.owed)+len(c.debts.asks) > 0 || len(l.clocksIn(clockRead))+len(l.clocksIn(clockTried)) == 0 {
		return
	}
	for p := range l.orphans {
		if l.of[p] != (lease{}) && !c.canMeasure() {
			return
		}
	}
	if !slices.ContainsFunc(l.clocksIn(clockKnown), c.isReachable) { // the local clock may have jumped since they were read
		l.moveClocks(clockKnown, clockUnread)
	}
	l.moveClocks(clockTried, clockKnown)
	if len(l.clocksIn(clockRead)) == 0 {
		return
	}
	l.moveClocks(clockRead, clockTried)
	c.reconfirm()
	c.askDeputies()
	for _, n := range c.pickSome(l.clocksIn(clockKnown), 1) { // it would show such a jump
		c.owe(n)
	}
}

func (l *leases) clocksIn(state clockState) (names []peer.Name) {
	for n, one := range l.clocks {
		if one.state == state {
			names = append(names, n)
		}
	}
	return names
}

func (l *leases) moveClocks(from, to clockState) {
	for _, n := range l.clocksIn(from) {
		l.clocks[n] = clock{l.clocks[n].ahead, to}
		l.unsaved = l.unsaved || len(l.of) > 0
	}
}
