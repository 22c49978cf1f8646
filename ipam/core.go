package ipam

import (
	"fmt"
	"net/netip"
	"time"

	"weave.example/weave/peer"
)

// Step processes one input and returns its effects. now must not decrease between calls.
func (c *Core) Step(now time.Time, in Input) Effects {
	c.now = now
	c.handle(in)
	c.settle()
	fx := c.out.Effects
	c.out.Effects = Effects{}
	return fx
}

func (c *Core) handle(in Input) {
	switch in := in.(type) {
	case Tick:
	case Allocate:
		c.allocate(in)
	case Claim:
		c.claim(in)
	case Acquire:
		c.acquire(in, nil)
	case Stock:
		c.acquire(Acquire{in.ID, netip.PrefixFrom(in.First, 32)}, in.More)
	case Confirm:
		c.reconfirm()
		c.debts.waiters = append(c.debts.waiters, waiter{id: in.ID})
	case Lookup:
		c.lookup(in)
	case List:
		c.reply(Reply{ID: in.ID, Holdings: c.held.all()})
	case Free:
		c.free(in)
	case Describe:
		c.describeHolder(in)
	case Prime:
		c.enqueue(&request{id: in.ID, kind: kindPrime})
	case Cancel:
		c.cancel(in.ID)
	case Died:
		c.died(in.OwnerID)
	case Gone:
		c.gone(in.OwnerID)
	case Remove:
		c.remove(in)
	case HandOver:
		c.handOver(in.ID)
	case Repair:
		c.repair(in.ID)
	case Yield:
		c.yield(in)
	case Commit:
		c.cfg.Init.Provisional = false
	case Exclude:
		c.space.excluded, c.work.woken = in.Prefixes, true
	case Avoid:
		c.space.avoided = runsOf(in.Addrs)
		c.work.woken = true
	case Reserve:
		c.space.reserved = runsOfSubnets(in.Prefixes)
		c.work.woken = true
	case Keep:
		c.space.kept = in.Addrs
	case Reachable:
		c.setReachable(in)
	case Message:
		c.receive(in)
	default:
		panic(fmt.Sprintf("ipam: unknown input %T", in))
	}
}

// settle runs all work that is due. The order matters: a stage may create work for later stages, but never for an earlier one.
func (c *Core) settle() {
	c.expireDead()
	c.runUsers()
	c.runLedger()
	c.runGrants()
	c.runJoin()
	c.runReports()
	c.startReclaims()
	c.runElections()
	c.serve()
	c.runRepairs()
	c.runHandover()
	c.runDebts()
	c.runGossip()
	c.tidy()
	if c.out.stale {
		c.out.stale = false
		c.out.Publish = c.view()
	}
}

// Deadline returns the latest time for the next Step, or the zero time if none is needed.
func (c *Core) Deadline() time.Time {
	next := earliest(c.usersDue(), c.joinDue(), c.reportsDue(), c.repairsDue(), c.reclaimAt(), c.work.dueAt(), c.gossip.dueAt)
	next = earliest(next, c.ledger.dueAt(), c.debts.dueAt(), c.leases.due)
	for _, t := range c.held.dying {
		next = earliest(next, t)
	}
	for _, d := range c.elections {
		next = earliest(next, d.retry)
	}
	return next
}

// earliest returns the earliest of the non-zero times, or the zero time if there is none.
func earliest(times ...time.Time) (first time.Time) {
	for _, t := range times {
		if !t.IsZero() && (first.IsZero() || t.Before(first)) {
			first = t
		}
	}
	return first
}

// jitter returns a random duration in [0, d).
func (c *Core) jitter(d time.Duration) time.Duration { return time.Duration(c.rng.Int64N(int64(d))) }

// Counters returns the current counters.
func (c *Core) Counters() Counters { return c.out.count }

// inRange reports whether a is in the allocation range.
func (c *Core) inRange(a netip.Addr) bool { return c.cfg.Range.Contains(a) }

// adopt replaces the current ring, if any, with r.
func (c *Core) adopt(r *Ring) {
	if c.ring != nil {
		c.unsaveRing()
	}
	c.ring = r
	c.self.Incarnation = r.nextIncarnation(c.cfg.Name)
	c.dropElection(Member{})
	c.saveMeta()
	c.saveDelta(r.Snapshot())
	c.ringChanged()
	c.gossip.soon(c.now)
}

// ringChanged recomputes everything that depends on the ring.
func (c *Core) ringChanged() {
	if c.ring.Removed(c.self) && !c.left {
		c.reincarnate()
	}
	c.forgetHandedOver()
	c.segs = c.ring.Segments()
	c.owners = ownersOf(c.segs)
	had := c.space.size
	c.space.setOwn(spansOf(c.segs, c.self))
	if c.space.size > had {
		c.work.ahead = time.Time{}
	}
	c.reviewMarks()
	c.findConflicts()
	c.relist()
	for a := range c.users {
		if !c.space.owns(a) {
			c.setUsers(a, nil)
		}
	}
	c.out.stale, c.out.table = true, nil
	c.work.woken, c.work.recheck, c.work.grown = true, true, true
	for gone := range c.elections {
		if !gone.IsZero() && c.ring.Removed(gone) {
			c.endElection(gone)
		}
	}
}

// reincarnate starts this peer's next incarnation after other peers removed the current one.
func (c *Core) reincarnate() {
	successor := c.ring.Successor(c.self)
	c.self.Incarnation = c.ring.nextIncarnation(c.cfg.Name)
	c.saveMeta()
	c.debts.changed = true
	c.reconfirm()
	c.event(LevelWarn, "this peer was removed from the network while it was away; it starts again without address space",
		"successor", c.label(successor.Name), "addresses to reclaim", fmt.Sprint(c.held.len()))
}

// mergeRing merges a delta that has the genesis of the current ring.
func (c *Core) mergeRing(from peer.Name, d Delta) {
	before := c.space.own
	news, err := c.ring.Merge(d)
	if err != nil {
		c.out.count.BadMessages++
		c.event(LevelDebug, "malformed update", "peer", c.label(from), "err", err.Error())
		return
	}
	if news.Empty() {
		return
	}
	c.saveDelta(news)
	c.noteGifts(from, news.Entries)
	incarnation := c.self
	c.ringChanged()
	if incarnation == c.self {
		c.noteLosses(before, from)
	}
}

// noteLosses logs a warning for each part of before that now belongs to another peer.
func (c *Core) noteLosses(before []span, from peer.Name) {
	for _, s := range before {
		for at := uint64(s.first); at <= uint64(s.last); {
			g, known := ownerAt(c.segs, uint32(at))
			if !known {
				return
			}
			if g.Owner != c.self && !c.left {
				c.event(LevelWarn, fmt.Sprintf("Received update for IP range I own at %s: incoming message says owner %s v%d",
					toAddr(uint32(at)), c.label(g.Owner.Name), g.Version), "peer", c.label(from))
			}
			at = uint64(g.Last) + 1
		}
	}
}

func (c *Core) event(level int, text string, attrs ...any) {
	c.out.Events = append(c.out.Events, Event{level, text, attrs})
}

func (c *Core) reply(r Reply) { c.out.Replies = append(c.out.Replies, r) }

func (c *Core) fail(id ReqID, f Fault) { c.reply(Reply{ID: id, Fault: f}) }

// label formats a peer's name and nickname for users.
func (c *Core) label(n peer.Name) string { return peer.Label(n, c.peers.nicks[n]) }
