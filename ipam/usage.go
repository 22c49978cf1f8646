package ipam

import (
	"slices"
	"time"

	"weave.example/weave/peer"
)

// reportWait is the wait for a newly reachable peer's usage report. Allocation pauses until the report arrives or the wait times out,
// because the peer may belong to another network, or may have lost its ring and started a new one.
type reportWait struct {
	since time.Time
	next  time.Time // time of the next request
	asked bool
}

const (
	// protocolLevel is the value of WireMessage.release. Peers ignore the usage reports of a sender without it.
	protocolLevel = 1
	// silentTime is the time after which a silent peer is assumed to have no allocator.
	silentTime = 2 * time.Second
	// reportTimeout limits how long missing usage reports pause allocation.
	reportTimeout = 6 * time.Second
	// askAgain is the interval between requests for a usage report.
	askAgain = 250 * time.Millisecond
	// smallNetwork is the number of reachable peers up to which every new peer's report is awaited. In a larger network some peer is always
	// reconnecting, and the traffic would be quadratic. There only peers with another ring are awaited.
	smallNetwork = 32
	// reorderWindow is the largest step back in a report's timestamp that counts as reordering. A larger step means that the sender's clock
	// was set.
	reorderWindow = 10 * time.Second
	// unicasts is the number of receivers above which a report is broadcast.
	unicasts = 8
)

// awaitReports starts waiting for the usage reports of newly reachable peers. alone says that only ephemeral peers were reachable before.
// Those are not awaited: they often vanish, and give up an address that another has.
func (c *Core) awaitReports(all, ephemeral []peer.Name, alone bool) {
	var fresh, passing []peer.Name
	for _, n := range all {
		if !slices.Contains(ephemeral, n) {
			fresh = append(fresh, n)
		} else if c.role() != roleEphemeral && len(c.peers.reachable) <= smallNetwork {
			passing = append(passing, n)
		}
	}
	c.sendUsage(passing, true) // they may not have noticed a quick restart
	if len(c.peers.reachable) > smallNetwork {
		if !alone {
			return
		}
		fresh = c.pickSome(fresh, digestFan) // they know whether this peer was removed
	}
	slices.SortFunc(fresh, peer.Name.Compare)
	for _, n := range fresh {
		if !c.peers.silent[n] {
			c.await(n)
		}
	}
}

func (c *Core) await(n peer.Name) *reportWait {
	if len(c.peers.awaited) == 0 {
		c.peers.pauseUntil = c.now.Add(reportTimeout)
	}
	m := &reportWait{since: c.now, next: c.now}
	c.peers.awaited[n] = m
	c.out.stale = true
	return m
}

// paused reports whether allocation is paused for usage reports or a join.
func (c *Core) paused() bool {
	return len(c.peers.awaited) > 0 && c.now.Before(c.peers.pauseUntil) || c.join != nil && c.now.Before(c.join.until)
}

// pauseReason explains why allocation is paused.
func (c *Core) pauseReason() string {
	if c.join != nil {
		return "this network is merging with that of " + c.seedList(c.join.ring.genesis)
	}
	reason := "asking which addresses are in use at"
	for i, n := range sortedNames(c.peers.awaited) {
		if i == digestFan {
			return reason + " and others"
		}
		reason += " " + c.label(n)
	}
	return reason
}

func (c *Core) reportsDue() (next time.Time) {
	for _, m := range c.peers.awaited {
		next = earliest(next, m.next)
	}
	if len(c.peers.awaited) > 0 && c.now.Before(c.peers.pauseUntil) {
		next = earliest(next, c.peers.pauseUntil)
	}
	return next
}

// runReports sends and requests usage reports, and resumes the deferred work when the pause ends.
func (c *Core) runReports() {
	c.broadcastUsage()
	if len(c.peers.awaited) > 0 {
		c.requestUsage()
	}
	held := c.work.paused
	if c.work.paused = c.paused(); c.work.paused || !held {
		return
	}
	c.work.woken, c.out.stale = true, true
	later := c.work.deferred
	c.work.deferred = nil
	for _, q := range later {
		if c.peers.reachable[q.from] {
			c.asked(q)
		}
	}
}

func (c *Core) requestUsage() {
	var tell, ask []peer.Name
	for n, m := range c.peers.awaited {
		o := c.peers.heard[n]
		switch {
		case c.reported(n):
			delete(c.peers.awaited, n)
		case o == nil && !c.now.Before(m.since.Add(silentTime)):
			c.peers.silent[n] = true
			delete(c.peers.awaited, n)
		case !c.now.Before(m.since.Add(reportTimeout)):
			delete(c.peers.awaited, n)
			c.disagree(n)
		case c.now.Before(m.next):
		case m.asked:
			ask = append(ask, n)
			m.next = c.now.Add(askAgain)
		default: // the peer sends its report now too, so do not ask yet
			tell = append(tell, n)
			m.asked, m.next = true, c.now.Add(askAgain)
		}
	}
	c.sendUsage(tell, false)
	c.sendUsage(ask, true)
}

// broadcastUsage broadcasts a usage report if one is due.
func (c *Core) broadcastUsage() {
	if c.work.reportDue {
		c.work.reportDue = false
		c.sendUsage([]peer.Name{{}}, false)
	}
}

// sendUsage sends a usage report to peers. If wanted is set, it asks for theirs.
func (c *Core) sendUsage(to []peer.Name, wanted bool) {
	if len(to) == 0 {
		return
	}
	if len(to) > unicasts {
		to = []peer.Name{{}}
	}
	slices.SortFunc(to, peer.Name.Compare)
	for _, n := range to {
		m := &WireMessage{Use: c.usage(), Loans: c.ownLoans()}
		m.Use.Wanted = wanted
		c.send(n, m)
	}
}

// usage returns this peer's usage report, including the reservations for unreachable peers.
func (c *Core) usage() *WireUse {
	c.pruneReservations()
	u := &WireUse{Incarnation: c.self.Incarnation, At: uint64(c.now.UnixNano())}
	for _, s := range c.usedRuns() {
		u.First, u.Last = append(u.First, s.first), append(u.Last, s.last)
	}
	reservations := c.reservations
	if c.join != nil {
		u.Joining, u.Incarnation, reservations = c.join.ring.genesis.ID(), 0, c.joinReservations()
	}
	if len(reservations) > 0 {
		u.Reservations = c.wireDelta(Delta{Entries: reservations})
	}
	return u
}

// maxRuns limits the runs in a usage report to 64 KiB.
const maxRuns = 1 << 13

// usedRuns returns the addresses of the range that are in use here, as at most maxRuns runs. If there are more, it merges runs across the
// smallest gaps.
func (c *Core) usedRuns() []span {
	if c.left { // or the successor would grant them back
		return nil
	}
	for slack := uint64(0); ; slack = slack*2 + 1 {
		var runs []span
		for r := range c.space.held.runs(c.space.ranges, true) {
			runs = extend(runs, r, slack)
		}
		if len(runs) <= maxRuns {
			return runs
		}
	}
}

// reported reports whether all addresses that peer n uses are known. That requires a usage report from n while it has this ring, is joining
// it, or has no ring.
func (c *Core) reported(n peer.Name) bool {
	o := c.peers.heard[n]
	ours := uint64(0)
	if c.ring != nil {
		ours = c.ring.genesis.ID()
	}
	switch {
	case o == nil || !o.reported:
		return false
	case o.genesis == 0 || ours != 0 && o.joining == ours:
		return true
	}
	return o.genesis == ours && c.upToDate(o)
}

// upToDate reports whether the local ring includes everything that the peer's ring had at its last report. The missing part could be the
// removal of either peer.
func (c *Core) upToDate(o *peerState) bool { return o.sum == c.ring.sum || !c.peers.whole.Before(o.at) }

// hear records the sender's state from the message header and processes its usage report, if any.
func (c *Core) hear(from peer.Name, m *WireMessage) {
	if !c.peers.reachable[from] {
		return
	}
	o := c.peers.heard[from]
	if o == nil {
		o = &peerState{}
		c.peers.heard[from] = o
		delete(c.peers.silent, from)
		if !c.sharesRing(from, m.GetGenesis()) && c.peers.awaited[from] == nil {
			c.await(from)
		}
	}
	o.genesis = m.GetGenesis()
	o.sum = m.GetSum()
	o.free = m.GetFree()
	o.role = role(m.GetRole())
	u := m.GetUse()
	if u == nil {
		return
	}
	if len(u.GetFirst()) != len(u.GetLast()) {
		c.out.count.BadMessages++
		return
	}
	if late := o.sent - int64(u.GetAt()); late > 0 && late < int64(reorderWindow) {
		return
	}
	o.sent = int64(u.GetAt())
	o.reported, o.joining, o.incarnation, o.at, o.used = true, u.GetJoining(), min(u.GetIncarnation(), maxIncarnation), c.now, nil
	for i, first := range u.GetFirst() {
		if s, some := (span{first, u.GetLast()[i]}).intersect(c.space.ranges); some {
			o.used = append(o.used, s)
		}
	}
	c.out.stale = true
	c.grantUsed(from)
	c.forgetOwned(from, o)
	if o.genesis != 0 && c.sharesRing(from, o.genesis) {
		c.grantReservations(u.GetReservations())
	}
	if u.GetWanted() {
		c.sendUsage([]peer.Name{from}, false)
	}
}

// sharesRing reports whether peer n, whose ring has the given genesis, has this ring, has none, or is joining this ring.
func (c *Core) sharesRing(n peer.Name, genesis uint64) bool {
	if c.ring == nil || genesis == 0 || genesis == c.ring.genesis.ID() {
		return true
	}
	o := c.peers.heard[n]
	return o != nil && o.joining == c.ring.genesis.ID()
}

// grantUsed grants peer n the free local addresses that it uses, provided it has this ring or is joining it. Addresses that both peers use
// are recorded as shared.
func (c *Core) grantUsed(n peer.Name) {
	o := c.peers.heard[n]
	if c.ring == nil || c.left || c.fenced() || !c.sharesRing(n, o.genesis) {
		return
	}
	c.noteUsed(n, o.used)
	c.giveFree(Member{n, max(c.ring.nextIncarnation(n), o.incarnation)}, o.used)
}

// forgetOwned removes a peer's own space from its reported usage. It does nothing while one of the two peers is switching rings, because
// the peer may not own that space in the other ring.
func (c *Core) forgetOwned(n peer.Name, o *peerState) {
	if c.ring == nil || o.genesis != c.ring.genesis.ID() || o.joining != 0 || !c.upToDate(o) {
		return
	}
	for _, s := range c.segs {
		if s.Owner.Name == n {
			o.used = without(o.used, s.span())
		}
	}
}

// noteGifts removes from a peer's reported usage the addresses that it just granted to this peer. Otherwise the two would grant them back
// and forth forever.
func (c *Core) noteGifts(from peer.Name, news []Entry) {
	o := c.peers.heard[from]
	if o == nil || len(o.used) == 0 {
		return
	}
	for _, e := range news {
		if was, known := ownerAt(c.segs, e.Start); e.Owner == c.self && known && was.Owner.Name == from {
			o.used = without(o.used, e.span())
		}
	}
}

// runGrants grants other peers the addresses that they use in newly acquired space.
func (c *Core) runGrants() {
	if !c.work.grown {
		return
	}
	for _, n := range sortedNames(c.peers.heard) {
		if o := c.peers.heard[n]; len(o.used) > 0 {
			c.forgetOwned(n, o)
			c.grantUsed(n)
		}
	}
	c.work.grown = false // only now, because the grants above set it too
}

// giveFree grants a member the free local addresses within runs, and broadcasts the change.
func (c *Core) giveFree(to Member, runs []span) { c.give(to, c.freeIn(runs)) }

// forgetHandedOver removes from the peers' reported usage the space that they have just handed over. A successor would otherwise grant it
// back to a peer that is leaving. One that stays claims its addresses. It must be called before c.segs follows the ring.
func (c *Core) forgetHandedOver() {
	for _, s := range c.segs {
		o := c.peers.heard[s.Owner.Name]
		if o != nil && len(o.used) > 0 && c.ring.Removed(s.Owner) && o.incarnation <= s.Owner.Incarnation && o.genesis == c.ring.genesis.ID() {
			o.used = without(o.used, s.span())
		}
	}
}
