package ipam

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"weave.example/weave/peer"
)

// joining is the state of a switch to another network's ring. See the package comment.
//
//	outranked ─► join announced ─► whole ring received ─► space granted ─► ring adopted
type joining struct {
	ring    *Ring // the part received so far
	whole   bool
	asked   map[peer.Name]uint64 // request IDs of the requests for space
	refused map[peer.Name]bool   // peers that refused space
	space   bool                 // some space was granted
	next    time.Time            // time of the next request
	until   time.Time            // when to stop waiting for space
}

const (
	// joinTime limits how long a join pauses allocation.
	joinTime = 6 * time.Second
	// joinAgain is the interval between requests to peers of the other ring.
	joinAgain = 500 * time.Millisecond
	// maxGeneses limits the number of foreign geneses that are remembered.
	maxGeneses = 1 << 10
)

// compareGenesis starts merging the networks if the sender has another ring. Otherwise it clears the recorded disagreement.
func (c *Core) compareGenesis(from peer.Name, m *WireMessage) {
	id := m.GetGenesis()
	if c.ring == nil || id == 0 || id == c.ring.genesis.ID() {
		c.fault(from, disagreement{})
		return
	}
	g, known := c.peers.geneses[id]
	switch {
	case !known:
		if at, asked := c.peers.inquired[id]; !asked || c.now.Sub(at) >= joinAgain {
			c.peers.inquired[id] = c.now
			c.send(from, &WireMessage{Digest: true})
		}
	case g.outranks(c.ring.genesis):
		c.startJoin(g)
	}
}

// learnGenesis remembers the genesis of a foreign ring.
func (c *Core) learnGenesis(g Genesis) {
	if len(c.peers.geneses) >= maxGeneses {
		clear(c.peers.geneses)
		clear(c.peers.inquired)
	}
	c.peers.geneses[g.ID()] = g
}

// disagree records a fault if peer n still has another ring.
func (c *Core) disagree(n peer.Name) {
	o := c.peers.heard[n]
	if o == nil || c.ring == nil || o.genesis == 0 || o.genesis == c.ring.genesis.ID() {
		return
	}
	theirs := "unknown"
	if g, known := c.peers.geneses[o.genesis]; known {
		theirs = c.seedList(g)
	}
	c.fault(n, disagreement{text: "IP allocation was seeded by different peers (received: " + theirs + ", ours: " + c.seedList(c.ring.genesis) + ")"})
}

func (c *Core) startJoin(g Genesis) {
	if c.left || c.join != nil && !g.outranks(c.join.ring.genesis) {
		return
	}
	c.join = &joining{ring: emptyRing(g), asked: map[peer.Name]uint64{}, refused: map[peer.Name]bool{}, until: c.now.Add(joinTime)}
	c.work.reportDue, c.out.stale = true, true
}

// takeJoined merges a delta into the ring being joined.
func (c *Core) takeJoined(d Delta, m *WireMessage) {
	j := c.join
	if _, err := j.ring.Merge(d); err != nil {
		c.out.count.BadMessages++
		return
	}
	j.whole = j.whole || m.GetWhole() || j.ring.sum == m.GetSum()
}

// runJoin advances a join in progress.
func (c *Core) runJoin() {
	j := c.join
	if j == nil {
		return
	}
	members := c.peers.withGenesis(j.ring.genesis.ID())
	if len(members) == 0 { // the other network is unreachable again; reachable peers may have joined it unnoticed
		c.join = nil
		for _, n := range sortedNames(c.peers.reachable) {
			if o := c.peers.heard[n]; o != nil {
				o.reported = false
				c.await(n).asked = true
			}
		}
		return
	}
	c.broadcastUsage() // peers of the other ring answer only once they know of the join
	switch {
	case !j.whole:
		if !c.now.Before(j.next) {
			j.next = c.now.Add(joinAgain)
			c.send(c.pickSome(members, 1)[0], &WireMessage{Digest: true})
		}
	case j.space || c.space.size == 0 || !c.now.Before(j.until):
		c.finishJoin()
	case !c.now.Before(j.next):
		if j.next = c.now.Add(joinAgain); !c.askJoined(members) {
			c.finishJoin()
		}
	}
}

func (c *Core) joinDue() time.Time {
	switch {
	case c.join == nil:
		return time.Time{}
	case c.now.Before(c.join.until) && c.join.until.Before(c.join.next):
		return c.join.until
	}
	return c.join.next
}

// askJoined asks a peer of the other ring for space, so that this peer can still allocate after a partition. It returns false if no peer is
// left to ask.
func (c *Core) askJoined(members []peer.Name) bool {
	j := c.join
	weights := map[peer.Name]uint64{}
	for _, n := range members {
		if free := c.peers.heard[n].free; free > 0 && !j.refused[n] {
			weights[n] = free
		}
	}
	if len(weights) == 0 {
		return false
	}
	n := c.choose(weights)
	if j.asked[n] == 0 {
		j.asked[n] = c.rng.Uint64() | 1
	}
	c.send(n, &WireMessage{Ask: &WireAsk{
		Id: j.asked[n], Start: c.space.ranges.first, Bits: uint32(c.cfg.Range.Bits()), Incarnation: j.ring.nextIncarnation(c.cfg.Name),
	}})
	return true
}

// joinAnswered processes the answer to a request of askJoined.
func (c *Core) joinAnswered(from peer.Name, a *WireAnswer) {
	if c.join == nil || c.join.asked[from] != a.GetId() {
		return
	}
	c.join.next, c.join.refused[from] = c.now, a.GetRefused()
	c.join.space = c.join.space || !a.GetRefused()
}

// finishJoin adopts the other ring. Local addresses are then claimed from their new owners, which know them from the usage report.
func (c *Core) finishJoin() {
	j, was := c.join, c.ring.genesis
	c.reservations = c.joinReservations()
	c.switchTo(j.ring)
	c.event(LevelInfo, "two networks have merged; this host has adopted the other network's division of the address range",
		"it was seeded by", c.seedList(c.ring.genesis), "ours by", c.seedList(was))
	for _, n := range sortedNames(c.peers.reachable) {
		switch {
		case c.reported(n):
			c.grantUsed(n)
		case c.peers.heard[n] != nil || len(c.peers.reachable) <= smallNetwork:
			c.await(n)
		}
	}
	c.work.reportDue = true
}

// switchTo adopts another network's ring, and forgets what was under way in the old one.
func (c *Core) switchTo(r *Ring) {
	c.saveReservations()
	c.join = nil
	clear(c.work.spaceRequests)
	clear(c.work.given)
	for a := range c.users {
		c.setUsers(a, nil)
	}
	c.peers.whole = c.now
	c.adopt(r)
}

func (c *Core) seedList(g Genesis) string {
	out := make([]string, len(g.Seeds))
	for i, s := range g.Seeds {
		out[i] = c.label(s)
	}
	return "[" + strings.Join(out, " ") + "]"
}

// A peer that is unreachable while its network adopts another ring cannot report the addresses that it uses. The joining peers therefore
// request a reservation for it: the lower half of its old space. Its containers are there, because the lowest free address is allocated
// first. The upper half stays with the other network, so an unreachable peer can never take the whole range. A small share may be
// nearly full, and is reserved whole.

// maxReservations limits the number of entries reserved for unreachable peers.
const maxReservations = 1 << 12

// joinReservations returns the space to reserve for unreachable peers, as entries of the ring being joined.
func (c *Core) joinReservations() []Entry {
	out := slices.Clone(c.reservations)
	for i := range out {
		out[i].Owner.Incarnation = c.join.ring.nextIncarnation(out[i].Owner.Name)
	}
	for _, s := range c.segs {
		if c.isReachable(s.Owner.Name) {
			continue
		}
		owner := Member{s.Owner.Name, c.join.ring.nextIncarnation(s.Owner.Name)}
		if n := len(out) - 1; n >= len(c.reservations) && out[n].Owner == owner && uint64(out[n].Last)+1 == uint64(s.Start) {
			out[n].Last = s.Last
			continue
		}
		out = append(out, Entry{Start: s.Start, Last: s.Last, Version: 1, Owner: owner})
	}
	for i := len(c.reservations); i < len(out); i++ {
		if out[i].Size() > c.space.ranges.size()/firstPart {
			out[i].Last = out[i].Start + uint32((out[i].Size()-1)/2)
		}
	}
	return out[:min(len(out), maxReservations)]
}

// grantReservations grants unreachable peers the free part of their reservations. It is idempotent.
func (c *Core) grantReservations(w *WireDelta) {
	if w == nil || c.ring == nil || c.left || c.fenced() {
		return
	}
	d, nicks, err := w.delta(c.cfg.Range)
	if err != nil || len(d.Entries) > maxReservations || c.ring.validate(d) != nil {
		c.out.count.BadMessages++
		return
	}
	slices.SortStableFunc(d.Entries, func(a, b Entry) int { return cmp.Or(a.Owner.Compare(b.Owner), cmp.Compare(a.Start, b.Start)) })
	for len(d.Entries) > 0 {
		owner := d.Entries[0].Owner
		var owned []span
		for len(d.Entries) > 0 && d.Entries[0].Owner == owner {
			owned = append(owned, d.Entries[0].span())
			d.Entries = d.Entries[1:]
		}
		if c.isReachable(owner.Name) || c.ring.Removed(owner) {
			continue // the peer reports for itself, or was removed
		}
		c.learnNick(owner.Name, nicks[owner.Name])
		c.giveFree(owner, owned)
	}
}

// pruneReservations drops the reservations of peers that have returned with this ring or were removed.
func (c *Core) pruneReservations() {
	left := slices.DeleteFunc(slices.Clone(c.reservations), func(e Entry) bool {
		o := c.peers.heard[e.Owner.Name]
		return o != nil && o.genesis == c.ring.genesis.ID() || c.ring.Removed(e.Owner)
	})
	if len(left) < len(c.reservations) {
		c.reservations = left
		c.saveReservations()
	}
}

func (c *Core) saveReservations() {
	if len(c.reservations) == 0 {
		c.save(keyReservations, nil)
		return
	}
	c.save(keyReservations, marshal(c.wireDelta(Delta{Entries: c.reservations})))
}
