package peer

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"weave.example/weave/peer/wire"
)

// With up to sparseAbove reachable peers, the network is a full mesh of connections. In a larger network each peer chooses from the names
// that it knows:
//   - its ringSide successors and predecessors on the ring of hashed names, which keep the graph connected as peers join and die;
//   - shortcuts more peers by rendezvous hashing of the pair of names, which make the diameter logarithmic and change little with
//     membership.
//
// The choice depends only on names, so peers that know the same names agree without coordination. A connection that neither end needs is
// closed after a while, the slowest first. A peer with at most degreeKeep connections closes none.
const (
	sparseAbove = 32
	sparseBelow = 24
	ringSide    = 2
	shortcuts   = 3
	degreeKeep  = 10
	// With more than degreeMax connections, a peer closes them sooner, including those that are only a target of the other end.
	degreeMax = 20
	spareFor  = 5 * time.Second // how long a connection must have been unneeded
	excessFor = 2 * time.Second
	// pruneEvery is the minimum time between closing two connections.
	pruneEvery  = time.Second
	excessEvery = 50 * time.Millisecond
	// After maxFailures failed dials a chosen peer counts as undiallable, and another is chosen in addition.
	maxFailures = 3

	textSurplus = "not needed: the network holds without this connection"
)

// choice says whether and why a peer was chosen.
type choice uint8

const (
	notChosen choice = iota
	chosenRing
	chosenShortcut
)

// overlay holds the peers that this peer wants connections to in a sparse network.
type overlay struct {
	sparse  bool
	chosen  map[Name]choice // chosen among the reachable peers
	dial    map[Name]choice // also includes choices among lost and undiallable peers
	pruneAt time.Time       // zero if there is no connection to close

	observed map[Name]addressList // addresses of missing peers, cached since the last review
}

// need says why one end needs a connection.
type need struct{ overlay, target bool }

// usage says why the two ends need a connection.
type usage struct {
	reported, theirs need
	spareSince       time.Time // zero while either end needs it
	surplus          bool      // one end is closing it as unneeded
}

// mix is the finaliser of splitmix64: a permutation of 64 bits in which every output bit depends on all input bits.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

func (n Name) number() uint64 {
	var x uint64
	for _, b := range n {
		x = x<<8 | uint64(b)
	}
	return x
}

// pairHash hashes an unordered pair.
func pairHash(a, b uint64) uint64 { return mix(mix(min(a, b)) + max(a, b)) }

// ranked keeps the limit names with the lowest keys.
type ranked struct {
	limit int
	keys  []uint64
	names []Name
}

func (r *ranked) offer(key uint64, n Name) {
	if len(r.keys) == r.limit && key >= r.keys[r.limit-1] {
		return
	}
	at, _ := slices.BinarySearch(r.keys, key)
	if len(r.keys) == r.limit {
		r.keys, r.names = r.keys[:r.limit-1], r.names[:r.limit-1]
	}
	r.keys, r.names = slices.Insert(r.keys, at, key), slices.Insert(r.names, at, n)
}

// choose returns the peers that self needs in a sparse network of these names.
func choose(self Name, names iter.Seq[Name]) map[Name]choice {
	after, before, far := ranked{limit: ringSide}, ranked{limit: ringSide}, ranked{limit: shortcuts}
	me := self.number()
	at := mix(me)
	for n := range names {
		if n == self {
			continue
		}
		x := n.number()
		ahead := mix(x) - at
		after.offer(ahead, n)
		before.offer(-ahead, n)
		far.offer(pairHash(me, x), n)
	}
	out := make(map[Name]choice, 2*ringSide+shortcuts)
	for _, n := range far.names {
		out[n] = chosenShortcut
	}
	for _, n := range slices.Concat(after.names, before.names) {
		out[n] = chosenRing
	}
	return out
}

// chooseAmong chooses among the peers whose records fit. A lasting peer also chooses among the lasting ones alone, so that these stay
// connected if all others vanish at once.
func (m *Mesh) chooseAmong(fits func(*entry) bool) map[Name]choice {
	mixed := false
	names := func(all bool) iter.Seq[Name] {
		return func(yield func(Name) bool) {
			for n, e := range m.topo.crdt.records {
				lasting := e.Record.Ephemeral == 0
				mixed = mixed || !lasting
				if (all || lasting) && fits(e) && !yield(n) {
					return
				}
			}
		}
	}
	out := choose(m.cfg.Name, names(true))
	if mixed && m.cfg.Ephemeral == 0 {
		maps.Copy(out, choose(m.cfg.Name, names(false)))
	}
	return out
}

// reviewOverlay chooses peers again after the membership changed, and reports changed needs to the neighbours.
func (m *Mesh) reviewOverlay() {
	o := &m.overlay
	size := m.topo.crdt.reached
	limit := cmp.Or(m.cfg.SparseAbove, sparseAbove)
	o.sparse = size > limit || (o.sparse && size >= limit*sparseBelow/sparseAbove)
	o.chosen, o.dial = nil, nil
	o.observed = make(map[Name]addressList)
	if o.sparse {
		failing := m.dialler.undiallablePeers(m)
		o.chosen = m.chooseAmong(func(e *entry) bool { return e.found(&m.topo.crdt) && !failing[e.Record.Name] })
		o.dial = m.chooseAmong(m.topo.worthDialling)
		maps.Copy(o.dial, o.chosen)
	}
	m.reportNeeds()
	m.reviewSpare()
}

// undiallablePeers returns the unconnected peers whose addresses have all failed maxFailures times.
func (k *dialler) undiallablePeers(m *Mesh) map[Name]bool {
	out := make(map[Name]bool)
	for _, a := range k.attempts {
		if !a.to.IsZero() && a.fails >= maxFailures && m.conns.byPeer[a.to] == nil {
			out[a.to] = true
		}
	}
	for _, a := range k.attempts {
		if a.fails < maxFailures {
			delete(out, a.to)
		}
	}
	return out
}

// needs returns why we need a connection.
func (m *Mesh) needs(c *conn) need {
	n := need{overlay: !m.overlay.sparse || m.cfg.NoDiscovery || m.overlay.chosen[c.peer] != notChosen}
	for _, a := range m.dialler.attempts {
		if a.explicit && (a.peer == c.peer || a.conn == c.id) {
			n.target = true
		}
	}
	return n
}

// reportNeeds sends a Need to each neighbour for which our need has changed.
func (m *Mesh) reportNeeds() {
	for _, c := range m.conns.joined() {
		n := m.needs(c)
		if n == c.usage.reported {
			continue
		}
		c.usage.reported = n
		m.send(c.id, &wire.Control{Kind: &wire.Control_Need{Need: &wire.Need{Overlay: n.overlay, Target: n.target}}})
	}
}

func (m *Mesh) needReceived(c *conn, n *wire.Need) {
	c.usage.theirs = need{n.GetOverlay(), n.GetTarget()}
	if n.GetSurplus() {
		c.usage.surplus = true
	}
	m.reviewSpare()
}

// maxDegree returns the number of connections above which being the other end's target no longer keeps a connection open.
func (m *Mesh) maxDegree() int {
	if m.cfg.ConnLimit > 0 {
		return min(m.cfg.ConnLimit, degreeMax)
	}
	return degreeMax
}

// reviewSpare records which connections are unneeded, and since when.
func (m *Mesh) reviewSpare() {
	o := &m.overlay
	if !o.sparse || m.left || m.cfg.NoDiscovery {
		o.pruneAt = time.Time{}
		for _, c := range m.conns.byPeer {
			c.usage.spareSince = time.Time{}
		}
		return
	}
	crowded := len(m.conns.byPeer) > m.maxDegree()
	spare := false
	for _, c := range m.conns.byPeer {
		s := &c.usage
		if s.reported != (need{}) || s.theirs.overlay || (s.theirs.target && !crowded) {
			s.spareSince = time.Time{}
			continue
		}
		spare = true
		if s.spareSince.IsZero() {
			s.spareSince = m.now
		}
	}
	switch {
	case !spare || len(m.conns.byPeer) <= degreeKeep:
		o.pruneAt = time.Time{}
	case o.pruneAt.IsZero():
		o.pruneAt = m.now.Add(excessFor)
	}
}

// prune closes one unneeded connection if the graph is known to stay connected without it.
func (m *Mesh) prune() {
	o := &m.overlay
	if !m.due(o.pruneAt) {
		return
	}
	wait, every := spareFor, pruneEvery
	if len(m.conns.byPeer) > m.maxDegree() {
		wait, every = excessFor, excessEvery
	}
	o.pruneAt = m.now.Add(every)
	if !m.ringHolds() && len(m.conns.byPeer) <= 2*degreeMax {
		o.pruneAt = m.now.Add(pruneEvery)
		return
	}
	if c := m.slowestSpare(wait); c != nil {
		m.send(c.id, &wire.Control{Kind: &wire.Control_Need{Need: &wire.Need{Surplus: true}}})
		c.usage.surplus = true
		m.closeConn(c, textSurplus)
	}
	m.reviewSpare()
}

// ringHolds reports whether all our neighbours on the ring are connected.
func (m *Mesh) ringHolds() bool {
	for n, t := range m.overlay.chosen {
		if t == chosenRing && m.conns.byPeer[n] == nil {
			return false
		}
	}
	return true
}

// slowestSpare returns the slowest connection that has been unneeded for wait and is not a bridge of the graph.
func (m *Mesh) slowestSpare(wait time.Duration) *conn {
	var worst *conn
	var worstRTT time.Duration
	for _, c := range m.conns.joined() {
		s := &c.usage
		if s.spareSince.IsZero() || m.now.Before(s.spareSince.Add(wait)) {
			continue
		}
		rtt := m.conns.path(c.peer).RTT
		if rtt == 0 {
			rtt = time.Hour // never measured
		}
		if (worst != nil && rtt <= worstRTT) || m.isBridge(c) {
			continue
		}
		worst, worstRTT = c, rtt
	}
	return worst
}

// isBridge reports whether c is the only known route to its peer. It searches from that peer for another of our neighbours, over links that
// both ends list.
func (m *Mesh) isBridge(c *conn) bool {
	seen := map[Name]bool{c.peer: true, m.cfg.Name: true}
	queue := []Name{c.peer}
	for at := 0; at < len(queue); at++ {
		s := m.topo.crdt.get(queue[at])
		if s == nil {
			continue
		}
		for i := range s.Record.Links.Len() {
			n := s.Record.Links.Peer(i)
			if seen[n] || !m.topo.crdt.linked(queue[at], n) {
				continue
			}
			if m.conns.byPeer[n] != nil {
				return false
			}
			seen[n] = true
			queue = append(queue, n)
		}
	}
	return true
}
