package peer

import (
	"cmp"
	"slices"
	"time"

	"weave.example/weave/peer/wire"
)

const (
	// recomputeInterval is the time between two computations of reachability, routes and the peers to dial; see debounce.
	recomputeInterval = 100 * time.Millisecond
	recomputeMax      = time.Second
	// rttRecomputeInterval replaces recomputeInterval if only round-trip times changed, as they constantly do on busy hosts. Peers publish
	// their own times no more often (rttInterval).
	rttRecomputeInterval = 10 * time.Second
	peersPerStep         = 100 // for remote changes, each this many peers add one recomputeInterval
	// peerGrace is how long the record of an unreachable peer is kept: long enough to redial it after an outage.
	peerGrace = time.Minute
	// maxPeers limits the records and maxPins the pinned names, in case a member invents peers.
	maxPeers = 16384
	maxPins  = 65536
	// maxHeld limits the total size of all records, in bytes.
	maxHeld = 64 << 20
)

// membership is the topology plus this peer's local state about it: which keys it trusts and which peers are reachable.
type membership struct {
	trust
	debounce // of recompute
	crdt     Topology
	lostAt   map[Name]time.Time // when each unreachable peer became so
	routes   *routeCache
	peers    []*PeerView     // the reachable ones, sorted by name
	pace     map[Name]bucket // rate limit on new record versions
	gcAt     time.Time
	signed   []byte // scratch buffer of Mesh.verify
}

// touchRemote schedules a recompute for a change elsewhere in the network. Larger networks wait longer, to batch more changes.
func (t *membership) touchRemote(now time.Time) {
	t.touch(now, min(recomputeInterval*time.Duration(1+t.crdt.reached/peersPerStep), recomputeMax))
}

// touchFor schedules a recompute because next replaces held, which may be nil. It reports whether anything but round-trip times changed.
func (t *membership) touchFor(now time.Time, held, next *Signed) bool {
	if held != nil && sameButTimes(&held.Record, &next.Record) {
		t.touch(now, rttRecomputeInterval)
		return false
	}
	t.touchRemote(now)
	return true
}

func (t *membership) dueAt() time.Time { return earlier(t.gcAt, t.changeDue()) }

// recompute derives reachability, routes and the peer list from the records, and forgets peers that have been unreachable for peerGrace.
func (m *Mesh) recompute() {
	t := &m.topo
	t.done(m.now, !m.overlay.sparse)
	t.gcAt = t.mismatchAt
	roots := append([]Name{m.cfg.Name}, sortedNames(m.conns.byPeer)...)
	t.crdt.walk(roots)
	t.peers = make([]*PeerView, 0, RoundCapacity(t.crdt.reached)) // published views share the old list
	for n, e := range t.crdt.records {
		if e.found(&t.crdt) {
			delete(t.lostAt, n)
			t.peers = append(t.peers, e.view)
			continue
		}
		since, ok := t.lostAt[n]
		if !ok {
			since = m.now
			t.lostAt[n] = since
		}
		gone := since.Add(peerGrace)
		if !m.now.Before(gone) {
			m.forgetPeer(n)
			continue
		}
		t.gcAt = earlier(t.gcAt, gone)
	}
	slices.SortFunc(t.peers, func(a, b *PeerView) int { return cmp.Compare(a.number, b.number) })
	m.expireContacts()
	m.expireOutdated()
	m.reviewContacts()
	t.routes = newRouteCache(t.routes, m.cfg.Name, t.peers)
	m.gossip.sums.dirty = true
	m.messages.hops = nil
	m.reviewOverlay()
	m.dialler.touch()
	m.stale = true
}

// forgetPeer drops a peer's record and the state that depends on it. Its name stays pinned.
func (m *Mesh) forgetPeer(n Name) {
	m.topo.crdt.drop(n)
	delete(m.topo.lostAt, n)
	delete(m.topo.pace, n)
	delete(m.topo.mismatchedSince, n)
	delete(m.conns.paths, n)
	delete(m.messages.seen, n)
}

// admit checks a record from the network and merges it into the topology. It reports whether the record was accepted as new.
func (m *Mesh) admit(s *Signed) bool {
	name := s.Record.Name
	held := m.topo.crdt.get(name)
	if held != nil && s.Compare(held) <= 0 && !m.sameSelf(&s.Record) {
		return false
	}
	if held != nil && !m.inPace(name) {
		m.counters.Throttled++
		return false
	}
	if err := m.verify(s); err != nil {
		m.countBad(err)
		return false
	}
	if m.pin(&s.Record) != "" {
		return false
	}
	if name == m.cfg.Name {
		m.receivedOfSelf(s)
		return false
	}
	if (held == nil && m.topo.crdt.Len() >= maxPeers) || m.topo.crdt.bytes+s.weight() > maxHeld {
		m.counters.TooMany++
		return false
	}
	entered := held != nil && held.Record.visits() && !s.Record.visits()
	if (held == nil || entered || held.Record.Incarnation != s.Record.Incarnation) && s.Record.Key != m.cfg.Identity.PublicKey() {
		m.meet(&s.Record)
	}
	m.topo.touchFor(m.now, held, s)
	m.topo.crdt.put(s)
	c := m.conns.byPeer[name]
	m.share(c)
	if entered && c != nil {
		m.dialler.remember(m, c)
	}
	m.rivalNamed(s)
	if held != nil {
		m.resendAround(&held.Record, &s.Record)
	}
	m.gossip.sums.dirty = true
	m.counters.RecordsNew++
	return true
}

// share points a connection at the topology's record of its peer, if that is of the same incarnation. Keeping the record from the Hello as
// well would double the memory.
func (m *Mesh) share(c *conn) {
	if c == nil {
		return
	}
	if held := m.topo.crdt.get(c.peer); held != nil && held.Record.Incarnation == c.incarnation && held.x25519 == c.static {
		c.record = held
	}
}

// open parses and verifies a record, and counts a failure.
func (m *Mesh) open(w *wire.SignedRecord) (*Signed, error) {
	s, err := m.cfg.Records.parse(w)
	if err == nil {
		err = m.verify(s)
	}
	if err != nil {
		m.countBad(err)
	}
	return s, err
}

// verify checks the signature of a parsed record.
func (m *Mesh) verify(s *Signed) error {
	m.counters.Verified++
	return s.verify(&m.topo.signed)
}

// inPace reports whether the rate limit allows another version of a peer's record to be processed now.
func (m *Mesh) inPace(n Name) bool {
	b, ok := m.topo.pace[n]
	if !ok {
		b = bucket{level: versionBurst, at: m.now}
	}
	ok = b.take(m.now, 1, versionRate, versionBurst)
	m.topo.pace[n] = b
	return ok
}

// receivedOfSelf handles a record with our name that we did not publish. It comes from another incarnation with our key, or from this one
// before the machine was rolled back to a snapshot.
func (m *Mesh) receivedOfSelf(s *Signed) {
	if s.Record.Incarnation != m.cfg.Incarnation {
		m.meetRival(s, false)
	} else if s.Record.Version >= m.own.version {
		m.event(LevelInfo, "the network holds a newer record of this peer; publishing a higher version")
		m.own.outbid(m.now, s.Record.Version)
	}
}
