package ipam

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"weave.example/weave/peer"
)

// A removed peer's space goes to a successor. All reachable peers elect it, so two peers that remove the same peer cannot both take its
// space. The peer counts as dead because a user says so, or because a majority has not reached it for --reclaim-after. The result is
// recorded as a tombstone in the ring.

// remove starts taking over the space of the named peer. This peer and peers without space count as removed already.
func (c *Core) remove(in Remove) {
	name, err := peer.ParseName(in.Peer)
	i := slices.IndexFunc(c.segs, func(s Segment) bool {
		n := s.Owner.Name
		return n != c.cfg.Name && (err == nil && n == name || c.peers.nicks[n] == in.Peer)
	})
	if i < 0 {
		c.reply(Reply{ID: in.ID})
		return
	}
	gone := c.segs[i].Owner
	if c.peers.reachable[gone.Name] {
		c.fail(in.ID, Fault(fmt.Sprintf("peer %s is reachable, so its addresses are in use: stop it first, or run 'weave reset' there", c.label(gone.Name))))
		return
	}
	if c.role() == roleEphemeral {
		c.fail(in.ID, Fault(fmt.Sprintf("this host is ephemeral, so it cannot take over the addresses of %s: run the command on a lasting host", c.label(gone.Name))))
		return
	}
	d := c.beginRemoval(gone, false)
	d.requests = append(d.requests, in.ID)
}

// cancelRemoval cancels a Remove request. The election continues.
func (c *Core) cancelRemoval(id ReqID) {
	for _, d := range c.elections {
		if i := slices.Index(d.requests, id); i >= 0 {
			d.requests = slices.Delete(d.requests, i, i+1)
			c.fail(id, ErrCancelled)
		}
	}
}

// beginRemoval proposes this peer as the successor of gone.
func (c *Core) beginRemoval(gone Member, reclaim bool) *election {
	d := c.election(gone)
	if d.wants && d.reclaim == reclaim {
		return d
	}
	d.wants, d.reclaim, d.retry = true, reclaim, c.now.Add(ballotTime+c.jitter(ballotTime))
	d.until = c.now.Add(removeTime)
	d.required = map[peer.Name]bool{c.cfg.Name: true}
	voters := c.voters()
	d.passing = map[peer.Name]bool{}
	for _, n := range slices.AppendSeq(c.reachableOwners(), maps.Keys(c.peers.heard)) {
		d.required[n] = true
		d.passing[n] = c.roleOf(n) > roleLasting && !slices.Contains(voters, n)
	}
	d.propose(c.cfg.Name)
	c.save(voteKey(gone), marshal(d.wire(gone, c.cfg.Name)))
	c.broadcastVote(gone, d)
	return d
}

// runRemoval advances the election of gone's successor.
func (c *Core) runRemoval(gone Member, d *election) {
	if c.ring == nil { // without a ring this peer can vote but not inherit
		d.wants, d.required = false, nil
	}
	if d.wants && c.peers.reachable[gone.Name] {
		c.endRemoval(gone, d, "peer "+c.label(gone.Name)+" has come back")
		return
	}
	maps.DeleteFunc(d.required, func(n peer.Name, _ bool) bool { return d.passing[n] && !c.isReachable(n) })
	if d.wants && !c.now.Before(d.until) {
		if d.reclaim {
			c.endRemoval(gone, d, "not all peers answered")
			return
		}
		maps.DeleteFunc(d.required, func(n peer.Name, _ bool) bool { return !c.isReachable(n) }) // stop waiting for them
		d.until = c.now.Add(removeTime)
	}
	all := func(has func(peer.Name) bool) bool {
		for n := range d.required {
			if !has(n) {
				return false
			}
		}
		return len(d.required) > 0 // only a proposer decides
	}
	c.runBallots(gone, d, all, func() []Member { return []Member{c.self} })
	value, done := d.decided(all)
	if !done || c.ring == nil || len(value) != 1 || value[0].Name == gone.Name {
		return
	}
	news := Delta{Genesis: c.ring.genesis, Tombs: map[Member]Member{gone: value[0]}}
	c.event(LevelInfo, "a peer was removed; its addresses pass to a successor", "peer", c.label(gone.Name), "successor", c.label(value[0].Name))
	c.mergeRing(c.cfg.Name, news)
	part := c.ownPart() // the successor must know this peer's entries too
	part.Tombs = news.Tombs
	c.broadcast(part)
}

// endElection ends the election about a removed member, and answers its requests with the number of addresses taken over.
func (c *Core) endElection(gone Member) {
	d := c.elections[gone]
	var count uint64
	if c.ring.Successor(gone) == c.self {
		count = c.ownedBy(gone)
	}
	for _, id := range d.requests {
		c.reply(Reply{ID: id, Count: count})
		count = 0 // only the first request counts the addresses
	}
	c.dropElection(gone)
}

// ownedBy returns the number of addresses that a removed member would own without its tombstone.
func (c *Core) ownedBy(gone Member) uint64 {
	r := *c.ring
	r.tombs = maps.Clone(r.tombs)
	delete(r.tombs, gone)
	var n uint64
	for _, s := range r.Segments() {
		if s.Owner == gone {
			n += s.Size()
		}
	}
	return n
}

// endRemoval abandons a removal and fails its requests. The votes are kept, because other peers may rely on them.
func (c *Core) endRemoval(gone Member, d *election, why string) {
	d.wants, d.retry, d.required, d.own = false, time.Time{}, nil, ballot{}
	for _, id := range d.requests {
		c.fail(id, Fault(why))
	}
	d.requests = nil
	c.event(LevelInfo, "cannot remove a peer; it keeps its addresses", "peer", c.label(gone.Name), "reason", why)
}

// removalVote processes a vote about the successor of gone.
func (c *Core) removalVote(from peer.Name, gone Member, voter peer.Name, v vote, w *WireVote, answered bool) {
	d := c.elections[gone]
	if w.GetRefused() {
		// Ignore early refusals: other peers may notice the loss of a peer slightly later than this one.
		early := d != nil && !d.reclaim && d.until.Sub(c.now) > removeTime-refusalTime
		if d != nil && d.wants && !early {
			c.endRemoval(gone, d, fmt.Sprintf("peer %s can be reached from %s", c.label(gone.Name), c.label(from)))
		}
		return
	}
	switch {
	case c.ring != nil && c.ring.Removed(gone):
		c.sendState(from, false)
		return
	case c.refuses(gone, w.GetReclaim()):
		refusal := &WireVote{Gone: gone.Name[:], GoneIncarnation: gone.Incarnation, Voter: c.cfg.Name[:], Refused: true}
		c.send(from, &WireMessage{Votes: []*WireVote{refusal}})
		return
	case d == nil && len(c.elections) > maxElections:
		return
	case v.accepted != ballot{} && (len(v.value) != 1 || v.value[0].Name == gone.Name):
		c.out.count.BadMessages++
		return
	}
	d = c.election(gone)
	news := d.joinVote(voter, v)
	c.answerVote(from, gone, d, news || answered)
}

// maxElections limits the number of elections that other peers can start.
const maxElections = 1024

// refuses reports whether this peer rejects the removal of gone. It does if gone is itself or reachable. A voter rejects a reclaim also if
// gone has not been unreachable long enough from here.
func (c *Core) refuses(gone Member, reclaim bool) bool {
	if c.isReachable(gone.Name) {
		return true
	}
	if !reclaim || !c.votes() {
		return false
	}
	since, away := c.peers.away[gone.Name]
	return c.cfg.ReclaimAfter <= 0 || !away || c.now.Sub(since) < c.cfg.ReclaimAfter*9/10
}

// reclaimAt returns the time of the next attempt to remove an unreachable owner, or the zero time if there is none.
func (c *Core) reclaimAt() time.Time {
	var next time.Time
	if c.cfg.ReclaimAfter <= 0 || c.ring == nil || c.left || !c.votes() || c.role() == roleEphemeral {
		return next
	}
	for _, gone := range c.absentOwners() {
		if d := c.elections[gone]; d == nil || !d.wants {
			next = earliest(next, c.reclaimDue(gone, 0))
		}
	}
	return next
}

// reclaimDue returns when gone has been unreachable for ReclaimAfter plus delay, or the time of the next attempt if that is later.
func (c *Core) reclaimDue(gone Member, delay time.Duration) time.Time {
	due := c.peers.away[gone.Name].Add(c.cfg.ReclaimAfter + delay)
	if next := c.gossip.reclaimed[gone]; next.After(due) {
		return next
	}
	return due
}

func (c *Core) absentOwners() []Member {
	var out []Member
	for _, s := range c.segs {
		if _, away := c.peers.away[s.Owner.Name]; away && !slices.Contains(out, s.Owner) {
			out = append(out, s.Owner)
		}
	}
	return out
}

// startReclaims starts removing owners that have been unreachable for ReclaimAfter. The reachable voters must be a majority. Owners that
// vanished together are removed together, because one may have been granted part of the other's space. Those that vanished later have told
// of their grants, and took no more: see mayAsk. That is not certain of one without a mark.
func (c *Core) startReclaims() {
	at := c.reclaimAt()
	if at.IsZero() || c.now.Before(at) {
		return
	}
	present := slices.DeleteFunc(slices.Clone(c.voters()), func(n peer.Name) bool { return !c.isReachable(n) })
	rank := time.Duration(max(0, slices.Index(present, c.cfg.Name)))
	together := min(c.cfg.ReclaimAfter/10, 2*digestEvery)
	absent := c.absentOwners()
	for _, gone := range absent {
		var delay time.Duration
		for _, m := range absent {
			if later := c.peers.away[m.Name].Sub(c.peers.away[gone.Name]); later < together || c.roleOf(m.Name) == roleUnknown {
				delay = max(delay, min(later, c.cfg.ReclaimAfter))
			}
		}
		if due := c.reclaimDue(gone, delay+rank*ballotTime); c.now.Before(due) {
			c.gossip.reclaimed[gone] = due
			continue
		}
		c.gossip.reclaimed[gone] = c.now.Add(retryEvery + c.jitter(retryEvery))
		if c.most(c.isReachable) {
			c.beginRemoval(gone, true)
		}
	}
}

// handover is a HandOver request that waits for the successor's acknowledgement.
type handover struct {
	id        ReqID
	successor Member
	next      time.Time
	until     time.Time
}

// handOver gives all local space to a successor, and returns all loans.
func (c *Core) handOver(id ReqID) {
	successor, found := c.chooseSuccessor()
	if found || c.space.size == 0 && len(c.debts.listed) > 0 {
		c.left = true
		c.dropRequests(func(*request) bool { return true }, "this peer is handing its addresses over before a reset")
		c.relist()
		c.sendUsage([]peer.Name{{}}, false)
	}
	if !found {
		c.debts.waiters = append(c.debts.waiters, waiter{id, c.now.Add(handoverTime)})
		return
	}
	c.mergeRing(c.cfg.Name, Delta{Genesis: c.ring.genesis, Tombs: map[Member]Member{c.self: successor}})
	c.event(LevelInfo, "handed all addresses over", "successor", c.label(successor.Name))
	c.sendAll()
	if len(c.ledger.accounts) > 0 { // the ring may reach it through a peer that keeps no ledger
		c.owe(successor.Name)
	}
	c.work.handover = &handover{id: id, successor: successor, next: c.now, until: c.now.Add(handoverTime)}
}

// chooseSuccessor prefers a reachable owner, then any reachable peer, then any owner. Among equals it prefers one that knows the loans.
// Observers come last.
func (c *Core) chooseSuccessor() (Member, bool) {
	if c.ring == nil || c.space.size == 0 || c.left {
		return Member{}, false
	}
	var best Member
	rank := 0
	consider := func(m Member, r int) {
		switch c.roleOf(m.Name) {
		case roleLasting:
			r = 4*r + 1
		case roleUnknown:
			r = 4 * r
		}
		if m.Name != c.cfg.Name && r > rank {
			best, rank = m, r
		}
	}
	largest := slices.MaxFunc(c.space.own, func(a, b span) int { return cmp.Compare(a.size(), b.size()) })
	next := c.ring.covering(largest.last) // a share that returns to its giver is granted again without new entries
	for _, s := range slices.Concat(c.segs[next:], c.segs[:next]) {
		r := 1
		if c.isReachable(s.Owner.Name) {
			r = 3
		}
		consider(s.Owner, r)
	}
	for _, n := range c.pickSome(slices.Concat(c.peers.withGenesis(c.ring.genesis.ID()), c.peers.withGenesis(0)), len(c.peers.heard)) {
		consider(Member{n, c.ring.nextIncarnation(n)}, 2)
	}
	return best, rank > 0
}

// runHandover resends the ring until the successor has it, becomes unreachable, or the time is up.
func (c *Core) runHandover() {
	h := c.work.handover
	if h == nil {
		return
	}
	o := c.peers.heard[h.successor.Name]
	done := o != nil && o.sum == c.ring.sum && c.debts.owed[h.successor.Name] == 0
	if done || !c.now.Before(h.until) || !c.isReachable(h.successor.Name) {
		c.work.handover = nil
		c.reply(Reply{ID: h.id, Text: h.successor.Name.String()})
		if !done {
			c.event(LevelWarn, "the successor has not confirmed the handover of addresses", "successor", c.label(h.successor.Name))
		}
		return
	}
	if !c.now.Before(h.next) {
		delete(c.gossip.stateSent, h.successor.Name)
		c.sendState(h.successor.Name, true)
		h.next = c.now.Add(handoverTime / 6)
	}
}
