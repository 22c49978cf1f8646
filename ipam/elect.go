package ipam

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"weave.example/weave/peer"
)

// The first ring is created on demand. Any peer that needs an address asks for it, and the peers that are not observers elect its seeds.

// wantedFor is how long another peer's request for the first ring is remembered.
const wantedFor = 10 * time.Second

// wantsRing reports whether a local request waits for the first ring.
func (c *Core) wantsRing() bool { return c.ring == nil && len(c.work.pending) > 0 }

// waitForRing asks the other peers to create the first ring. Observers use it, because they do not vote.
func (c *Core) waitForRing() {
	d := c.election(Member{})
	if !c.wantsRing() {
		d.retry = time.Time{}
		return
	}
	if !c.now.Before(d.retry) {
		c.send(peer.Name{}, &WireMessage{Wanted: true, Digest: true})
		d.retry = c.now.Add(retryEvery)
	}
}

// ringWanted sends the ring to a peer that waits for it. If there is no ring yet, it records the request.
func (c *Core) ringWanted(from peer.Name) {
	if c.ring != nil {
		c.sendState(from, false)
		return
	}
	c.work.wanted = c.now.Add(wantedFor)
}

// electors returns the number of peers of which the first ring needs a majority, or 0 if that is not known yet.
func (c *Core) electors() int {
	if c.cfg.Init.Count > 0 {
		return c.cfg.Init.Count
	}
	if c.peers.electors == 0 {
		return 0
	}
	return max(1, c.peers.electors-c.peers.foreign())
}

func (c *Core) quorum() int { return c.electors()/2 + 1 }

// election returns the election about gone, and creates it if necessary.
func (c *Core) election(gone Member) *election {
	if c.elections[gone] == nil {
		c.elections[gone] = newElection()
	}
	return c.elections[gone]
}

// runElections advances all elections.
func (c *Core) runElections() {
	switch {
	case c.ring != nil:
	case c.cfg.Init.Mode == InitObserver:
		c.waitForRing()
	default:
		c.electSeeds()
	}
	for _, gone := range slices.SortedFunc(maps.Keys(c.elections), Member.Compare) {
		if d := c.elections[gone]; !gone.IsZero() && d != nil {
			c.runRemoval(gone, d)
		}
	}
}

// electSeeds advances the election of the first ring.
func (c *Core) electSeeds() {
	wants := (c.wantsRing() || c.now.Before(c.work.wanted)) && !c.paused() // a newly reachable peer may already have a ring
	if c.electors() == 0 || !wants && c.elections[Member{}] == nil {
		return
	}
	d := c.election(Member{})
	d.wants = wants
	majority := func(has func(peer.Name) bool) bool {
		n := 0
		for v := range d.votes {
			if has(v) {
				n++
			}
		}
		return n >= c.quorum()
	}
	c.runBallots(Member{}, d, majority, func() []Member {
		var out []Member
		for _, n := range sortedNames(d.votes) {
			out = append(out, Member{n, 1})
		}
		return out
	})
	if value, done := d.decided(majority); done {
		g := Genesis{Range: c.cfg.Range}
		for _, m := range value {
			g.Seeds = append(g.Seeds, m.Name)
		}
		slices.SortFunc(g.Seeds, peer.Name.Compare)
		g.Seeds = slices.Compact(g.Seeds)
		c.event(LevelInfo, "the peers agreed on how to divide the address range", "seeds", c.seedList(g))
		c.adopt(NewRing(g))
		c.broadcast(c.ring.Snapshot())
	}
}

// runBallots starts a ballot if one is due and reacts to the other peers' votes. It saves and sends this peer's vote if it changed.
func (c *Core) runBallots(gone Member, d *election, quorum func(func(peer.Name) bool) bool, ours func() []Member) {
	changed, again := false, false
	if d.wants && !c.now.Before(d.retry) {
		switch top := d.top(); {
		case d.own != ballot{} && d.own == top: // no higher ballot exists, so a message was lost
			again = true
		case d.retry.IsZero() && top != ballot{}: // another peer is proposing
		default:
			d.propose(c.cfg.Name)
			changed = true
		}
		d.retry = c.now.Add(ballotTime + c.jitter(ballotTime))
	}
	if !d.wants {
		d.retry = time.Time{}
	}
	changed = d.vote(c.cfg.Name) || changed
	changed = d.advance(c.cfg.Name, quorum, ours) || changed
	if changed {
		c.save(voteKey(gone), marshal(d.wire(gone, c.cfg.Name)))
		c.out.stale = true
	}
	if changed || again {
		c.broadcastVote(gone, d)
	}
}

// top returns the highest ballot that any peer has promised.
func (d *election) top() ballot {
	var top ballot
	for _, v := range d.votes {
		if v.promise.compare(top) > 0 {
			top = v.promise
		}
	}
	return top
}

// broadcastVote sends this peer's vote to all peers.
func (c *Core) broadcastVote(gone Member, d *election) {
	m := c.voteMessage(gone, d)
	m.Wanted = gone.IsZero() && d.wants
	c.send(peer.Name{}, m)
}

// voteMessage returns a message with this peer's vote. A vote about a successor also carries this peer's ring entries and loans,
// because the removed peer may have granted them without the successor's knowledge.
func (c *Core) voteMessage(gone Member, d *election) *WireMessage {
	m := &WireMessage{Votes: []*WireVote{d.wire(gone, c.cfg.Name)}}
	if !gone.IsZero() && c.ring != nil {
		m.Delta = c.wireDelta(c.ownPart())
		m.Loans = c.ownLoans()
	}
	return m
}

// smallRing is the number of entries up to which a vote carries the whole ring.
const smallRing = 1024

func (c *Core) ownPart() Delta {
	all := c.ring.Snapshot()
	if len(all.Tombs) > smallRing/2 { // they may not fit in the message
		all.Tombs = nil
	}
	if len(all.Entries) > smallRing {
		all.Entries = slices.DeleteFunc(all.Entries, func(e Entry) bool { return e.Owner != c.self })
	}
	return all
}

// ownVotes returns this peer's vote on the first ring, if that election is open.
func (c *Core) ownVotes() []*WireVote {
	if d := c.elections[Member{}]; d != nil && d.votes[c.cfg.Name].promise != (ballot{}) {
		return []*WireVote{d.wire(Member{}, c.cfg.Name)}
	}
	return nil
}

// takeVotes processes the votes in a message.
func (c *Core) takeVotes(from peer.Name, m *WireMessage) {
	for _, w := range m.GetVotes() {
		gone, voter, v, err := w.parse()
		switch {
		case err != nil:
			c.out.count.BadMessages++
		case gone.IsZero():
			c.seedVote(from, voter, v, m.GetAnswered())
		default:
			c.removalVote(from, gone, voter, v, w, m.GetAnswered())
		}
	}
}

func (c *Core) seedVote(from, voter peer.Name, v vote, answered bool) {
	if c.ring != nil {
		c.sendState(from, false)
		return
	}
	if c.cfg.Init.Mode == InitObserver {
		return
	}
	d := c.election(Member{})
	news := d.joinVote(voter, v)
	c.out.stale = c.out.stale || news
	c.answerVote(from, Member{}, d, news || answered)
}

// answerVote replies to a vote with this peer's own, which the sender may have missed. It sends nothing if enough is set.
func (c *Core) answerVote(from peer.Name, gone Member, d *election, enough bool) {
	if enough || d.votes[c.cfg.Name].promise == (ballot{}) {
		return
	}
	m := c.voteMessage(gone, d)
	m.Answered = true
	c.send(from, m)
}

// dropElection deletes a finished election and its saved vote.
func (c *Core) dropElection(gone Member) {
	if c.elections[gone] != nil {
		delete(c.elections, gone)
		c.save(voteKey(gone), nil)
	}
}

func voteKey(gone Member) string { return votePrefix + gone.String() }

// ringReason explains why there is no ring yet.
func (c *Core) ringReason() string {
	if c.cfg.Init.Mode == InitObserver {
		return "this peer is an observer: it waits until the others have shared the address range"
	}
	known := 0
	if d := c.elections[Member{}]; d != nil {
		known = len(d.votes)
	}
	if c.electors() == 0 {
		return "the network is not known yet"
	}
	return fmt.Sprintf("the peers have to agree first on who shares the address range: %d of them are needed, %d have answered", c.quorum(), known)
}
