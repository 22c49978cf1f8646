package ipam

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/peer"
)

// gossip schedules the comparison of rings with other peers.
type gossip struct {
	dueAt     time.Time
	greet     []peer.Name // peers that became reachable since the last round
	stateSent map[peer.Name]time.Time
	reclaimed map[Member]time.Time // next attempt to remove each unreachable owner
}

const (
	// digestFan is the number of peers that the ring is compared with per round. An update whose broadcast was lost reaches all n peers in
	// about log(n) rounds.
	digestFan = 3
	// soonAfter is the delay between a change and the comparison that it triggers.
	soonAfter = 100 * time.Millisecond
	// stateEvery is the minimum interval between two full rings sent to one peer.
	stateEvery = 200 * time.Millisecond
	// chunkEntries keeps a message with part of a ring below 256 KiB.
	chunkEntries = 8192
)

// soon schedules the next round within soonAfter.
func (g *gossip) soon(now time.Time) { g.dueAt = earliest(g.dueAt, now.Add(soonAfter)) }

// runGossip compares the ring with up to digestFan peers. It prefers peers that just became reachable.
func (c *Core) runGossip() {
	if c.gossip.dueAt.IsZero() {
		c.gossip.dueAt = c.now
	}
	if c.now.Before(c.gossip.dueAt) {
		return
	}
	c.gossip.dueAt = c.now.Add(digestEvery*3/4 + c.jitter(digestEvery/2))
	to := c.pickSome(c.gossip.greet, digestFan)
	if len(c.gossip.greet) > len(to) { // too many new peers; later rounds reach the others at random
		c.gossip.soon(c.now)
	} else {
		others := slices.DeleteFunc(slices.Collect(maps.Keys(c.peers.reachable)), func(n peer.Name) bool { return slices.Contains(to, n) })
		to = append(to, c.pickSome(others, digestFan-len(to))...)
	}
	c.gossip.greet = nil
	for _, n := range to {
		c.send(n, &WireMessage{Digest: true, Votes: c.ownVotes(), Wanted: c.wantsRing()})
	}
}

// pickSome returns up to n random reachable peers from names.
func (c *Core) pickSome(names []peer.Name, n int) []peer.Name {
	out := slices.Compact(slices.SortedFunc(slices.Values(names), peer.Name.Compare))
	out = slices.DeleteFunc(out, func(name peer.Name) bool { return !c.peers.reachable[name] })
	c.rng.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	return out[:max(0, min(n, len(out)))]
}

// send fills in the fields that every message has, and sends m.
func (c *Core) send(to peer.Name, m *WireMessage) {
	m.RangeStart, m.RangeBits = c.space.ranges.first, uint32(c.cfg.Range.Bits())
	m.Release = protocolLevel
	m.Role = uint32(c.role())
	if m.Verdict != nil || m.LoansWanted {
		m.Clock = c.now.UnixMilli()
	}
	if m.Digest {
		m.RolesSum = c.marksSum()
	}
	if names, _ := namesOf(m.Delta.GetNames()); len(names) > 0 {
		m.Roles = c.wireMarks(names)
	}
	if c.ring != nil {
		m.Genesis, m.Sum = c.ring.genesis.ID(), c.ring.sum
		m.Free = c.space.free()
	}
	c.out.Send = append(c.out.Send, peer.SendMessage{To: to, Data: marshal(m)})
}

func (c *Core) wireDelta(d Delta) *WireDelta { return d.wire(c.peers.nicks) }

// broadcast sends a delta to all peers.
func (c *Core) broadcast(d Delta) {
	c.send(peer.Name{}, &WireMessage{Delta: c.wireDelta(d)})
}

// sendState sends the whole ring, in chunks that are each valid alone. The tombstones go last, so that a successor already knows which
// entries it does not inherit. If digest is set, the receiver sends back what this peer lacks.
func (c *Core) sendState(to peer.Name, digest bool) {
	if at, sent := c.gossip.stateSent[to]; sent && c.now.Sub(at) < stateEvery {
		return
	}
	c.gossip.stateSent[to] = c.now
	parts := c.ring.Snapshot().split(c.peers.nicks)
	last := len(parts) - 1
	for _, part := range parts[:last] {
		c.send(to, &WireMessage{Delta: c.wireDelta(part)})
	}
	c.sendWithLedger(to, &WireMessage{Delta: c.wireDelta(parts[last]), Digest: digest, Whole: true})
}

// sendAll broadcasts the whole ring. It is meant for rare events.
func (c *Core) sendAll() {
	delete(c.gossip.stateSent, peer.Name{})
	c.sendState(peer.Name{}, false)
}

// receive processes a message from another peer.
func (c *Core) receive(in Message) {
	if in.From == c.cfg.Name || in.From.IsZero() {
		return
	}
	m, r, err := parseMessage(in.Data)
	if err != nil {
		c.out.count.BadMessages++
		return
	}
	if r != c.cfg.Range {
		c.foreignRange(in.From, r, m)
		return
	}
	for _, w := range m.GetAccounts() {
		c.takeLoans(in.From, w)
	}
	if m.Delta != nil && !c.takeDelta(in.From, m) {
		return
	}
	if m.Loans != nil {
		c.takeLoans(in.From, m.Loans)
	}
	c.hear(in.From, m)
	c.takeMarks(in.From, m)
	if m.GetWanted() {
		c.ringWanted(in.From)
	}
	if m.GetLoansWanted() {
		c.send(in.From, &WireMessage{Loans: c.ownLoans()})
	}
	c.readClock(in.From, m)
	if m.Verdict != nil {
		c.takeVerdict(in.From, m.Verdict)
	}
	c.compareGenesis(in.From, m)
	c.takeVotes(in.From, m)
	if m.Ask != nil && m.Use == nil && c.sharesRing(in.From, m.GetGenesis()) { // a request beside a usage report is void
		c.asked(inquiry{in.From, m})
	}
	if m.Answer != nil {
		c.answered(in.From, m.Answer)
	}
	if m.GetDigest() {
		c.compare(in.From, m)
	}
	if m.GetReaddress() {
		c.readdress()
	}
}

// foreignRange records that a peer allocates from another range and so shares no ring. If the peer expects a reply, it gets an empty
// message, which shows it this peer's range.
func (c *Core) foreignRange(from peer.Name, r netip.Prefix, m *WireMessage) {
	c.fault(from, disagreement{text: fmt.Sprintf("Incompatible IP allocation ranges (received: %s, ours: %s)", r, c.cfg.Range), otherRange: true})
	c.peers.silent[from] = true
	if c.peers.awaited[from] != nil {
		delete(c.peers.awaited, from)
		c.work.woken = true
	}
	if m.GetUse().GetWanted() {
		c.send(from, &WireMessage{})
	}
}

// takeDelta processes the delta in m. It returns false if the delta is invalid and the rest of m should be ignored.
func (c *Core) takeDelta(from peer.Name, m *WireMessage) bool {
	d, nicks, err := m.Delta.delta(c.cfg.Range)
	if err != nil || d.Genesis.ID() == 0 || d.Genesis.ID() != m.GetGenesis() || !slices.IsSortedFunc(d.Genesis.Seeds, peer.Name.Compare) {
		c.out.count.BadMessages++
		return false
	}
	for n, nick := range nicks {
		if !c.peers.reachable[n] && n != c.cfg.Name {
			c.learnNick(n, nick)
		}
	}
	switch id := d.Genesis.ID(); {
	case c.ring == nil:
		r := emptyRing(d.Genesis) // not NewRing: parts may have changed owners since the genesis
		if _, err := r.Merge(d); err != nil {
			c.out.count.BadMessages++
			return false
		}
		c.adopt(r)
	case id == c.ring.genesis.ID():
		c.mergeRing(from, d)
	default:
		c.learnGenesis(d.Genesis)
		if d.Genesis.outranks(c.ring.genesis) {
			c.startJoin(d.Genesis)
		}
		if c.join != nil && id == c.join.ring.genesis.ID() {
			c.takeJoined(d, m)
		}
		return true
	}
	if m.GetWhole() {
		c.peers.whole = c.now
	}
	return true
}

// compare answers a digest, in which a peer sent its ring's checksum.
func (c *Core) compare(from peer.Name, m *WireMessage) {
	switch {
	case c.ring == nil:
		if m.GetGenesis() != 0 { // fetch the sender's ring
			c.send(from, &WireMessage{Digest: true})
		}
	case m.GetGenesis() == c.ring.genesis.ID() && m.GetSum() == c.ring.sum:
		if m.Delta != nil { // acknowledge the ring that it sent
			c.send(from, &WireMessage{})
		}
	default:
		c.sendState(from, m.Delta == nil)
	}
}

// fault records a disagreement with a peer. The zero value clears it.
func (c *Core) fault(from peer.Name, d disagreement) {
	if c.peers.faults[from] == d {
		return
	}
	c.out.stale = true
	if d == (disagreement{}) {
		delete(c.peers.faults, from)
	} else if c.peers.reachable[from] {
		c.peers.faults[from] = d
		c.event(LevelWarn, d.text, "peer", c.label(from))
	}
}
