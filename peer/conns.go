package peer

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"
)

const (
	// greetingTimeout is how long a new connection may take to send its Hello while no host lags.
	greetingTimeout = 10 * time.Second
	// maxGreeting limits the accepted connections that have not joined yet.
	maxGreeting = 256
	// replaceAge decides between two connections to the same peer. If the first is younger, both ends dialled at once and the tie-break
	// decides. If it is older, the other end has lost it and the new connection replaces it.
	replaceAge = 15 * time.Second
	// lastingAge is how long a connection must have lasted for its back-off to start again.
	lastingAge = time.Minute
)

// conn is one control connection.
type conn struct {
	id       ConnID
	dialled  string // "" when the other end dialled
	remote   netip.AddrPort
	static   [32]byte
	upAt     time.Time
	patience time.Duration // for its Hello
	tiebreak uint64        // ours, sent in our Hello

	// The following fields are set from the other end's Hello.
	ourself     bool // the other end is this daemon
	joined      bool
	joinedAt    time.Time
	peer        Name
	incarnation uint64
	sum         uint64  // of both ends' tiebreaks, wrapping
	record      *Signed // from the Hello, or a newer one of the same incarnation
	heardAt     time.Time
	usage       usage
	flow        flow

	helloDelayed bool     // our Hello waits for theirs, because their key is already connected
	contest      *contest // nil unless this connection contests one of another incarnation
	original     *Signed  // sent to a clone before our Goodbye
}

// connTable holds the open connections. byPeer holds exactly the joined ones.
type connTable struct {
	byID   map[ConnID]*conn
	byPeer map[Name]*conn
	paths  map[Name]path
}

// path is the latest PathChanged of a peer, with a quantised RTT.
type path struct {
	PathChanged
	incarnation uint64 // of the peer when the path was reported; 0 = reported before it joined
	distrusts   bool   // that incarnation did not trust a connection that we trusted
}

func (t *connTable) sorted() []*conn {
	return slices.SortedFunc(maps.Values(t.byID), func(a, b *conn) int { return cmp.Compare(a.id, b.id) })
}

// path returns the state of the data path to a peer. It returns the zero value (down) if nothing was reported for the peer's current
// incarnation.
func (t *connTable) path(n Name) path {
	p := t.paths[n]
	if c := t.byPeer[n]; c != nil && p.incarnation != c.incarnation {
		return path{}
	}
	return p
}

// joined returns the joined connections, sorted by peer name.
func (t *connTable) joined() []*conn {
	out := make([]*conn, 0, RoundCapacity(len(t.byPeer)))
	for _, n := range sortedNames(t.byPeer) {
		out = append(out, t.byPeer[n])
	}
	return out
}

// fromHost reports whether a joined connection has the remote address a.
func (t *connTable) fromHost(a netip.Addr) bool {
	for _, c := range t.byPeer {
		if c.remote.Addr() == a {
			return true
		}
	}
	return false
}

func (t *connTable) greetingDeadline() time.Time {
	var at time.Time
	if len(t.byID) == len(t.byPeer) {
		return at
	}
	for _, c := range t.byID {
		if !c.joined {
			at = earlier(at, c.deadline())
		}
	}
	return at
}

// deadline returns when the next timer of a connection that has not joined expires.
func (c *conn) deadline() time.Time {
	switch {
	case c.contest != nil:
		return c.contest.next
	case c.helloDelayed:
		return c.upAt.Add(helloDelay)
	}
	return c.upAt.Add(c.patience)
}

func (m *Mesh) connUp(in ConnUp) {
	if m.conns.byID[in.Conn] != nil {
		return
	}
	c := &conn{
		id: in.Conn, dialled: in.Dialled, static: in.Static, upAt: m.now, tiebreak: m.rng.Uint64(),
		remote: netip.AddrPortFrom(in.Remote.Addr().Unmap().WithZone(in.Remote.Addr().Zone()), in.Remote.Port()),
	}
	c.patience = m.dialler.greetingPatience(m.now)
	m.conns.byID[c.id] = c
	switch {
	case m.own.original != nil:
		m.closeConn(c, m.cloneOf())
		return
	case m.left || (c.dialled == "" && len(m.conns.byID)-len(m.conns.byPeer) > maxGreeting):
		m.closeConn(c, "too many connections that have not said hello")
		return
	}
	m.dialler.up(c)
	if m.dialler.foundOther(c) {
		m.closeConn(c, textOtherHost)
		return
	}
	m.stale = true
	c.helloDelayed = m.conns.hasKey(c.static)
	if !c.helloDelayed {
		m.send(c.id, m.hello(c))
	}
}

// hasKey reports whether a peer with this key is joined.
func (t *connTable) hasKey(static [32]byte) bool {
	for _, c := range t.byPeer {
		if c.static == static {
			return true
		}
	}
	return false
}

// sendDelayedHello sends our Hello if it was held back.
func (m *Mesh) sendDelayedHello(c *conn) {
	if c.helloDelayed {
		c.helloDelayed = false
		m.send(c.id, m.hello(c))
	}
}

// closeConn sends a Goodbye with the reason and closes the connection.
func (m *Mesh) closeConn(c *conn, reason string) {
	if c.original != nil {
		m.send(c.id, recordsMessage(c.original.Wire()))
	}
	m.send(c.id, goodbye(reason))
	m.hangUp(c, reason)
}

// hangUp closes a connection without a Goodbye.
func (m *Mesh) hangUp(c *conn, reason string) {
	m.fx.Close = append(m.fx.Close, Close{Conn: c.id, Reason: reason})
	m.removeConn(c, reason)
}

// removeConn forgets a connection and updates all state that depends on it.
func (m *Mesh) removeConn(c *conn, reason string) {
	delete(m.conns.byID, c.id)
	lasted := time.Duration(0)
	if c.joined {
		lasted = m.now.Sub(c.joinedAt)
		if !c.record.Record.transient() {
			m.counters.Terminations++
		}
		level := LevelInfo
		if c.usage.surplus {
			level = LevelDebug
		}
		m.event(level, c.label()+": connection deleted", Attr{"reason", reason})
		if m.conns.byPeer[c.peer] == c {
			m.noteDistrust(c)
			delete(m.conns.byPeer, c.peer)
			m.messages.hops = nil
			m.gossip.lost(m)
			if c.usage.surplus {
				m.ownGained()
				m.topo.touchRemote(m.now)
			} else {
				m.messages.cut[c.peer] = cut{m.now, c.incarnation}
				m.ownLost()
				m.topo.touch(m.now, recomputeInterval)
			}
		}
	}
	m.dialler.down(m, c, reason, lasted)
	m.reviewSpare()
	m.stale = true
	m.endContests(c.peer)
}

func (m *Mesh) expireGreetings() {
	m.leaveAsClone()
	if !m.due(m.conns.greetingDeadline()) {
		return
	}
	for _, c := range m.conns.sorted() {
		switch {
		case c.joined || m.now.Before(c.deadline()):
		case c.contest != nil:
			m.continueContest(c)
		case c.helloDelayed:
			m.sendDelayedHello(c)
		default:
			m.closeConn(c, "no hello within "+c.patience.String())
		}
	}
}

// label names a connection in events, in the format of Weave Net's log.
func (c *conn) label() string {
	if !c.joined {
		return "->[" + c.remote.String() + "]"
	}
	return "->[" + c.remote.String() + "|" + Label(c.peer, c.record.Record.Nickname) + "]"
}

func (m *Mesh) pathChanged(in PathChanged) {
	if in.Peer.IsZero() || in.Peer == m.cfg.Name {
		return
	}
	c := m.conns.byPeer[in.Peer]
	old := m.conns.path(in.Peer)
	next := path{PathChanged: in, distrusts: old.distrusts}
	if c != nil {
		next.incarnation = c.incarnation
	} else if s := m.topo.crdt.get(in.Peer); s != nil {
		next.incarnation = s.Record.Incarnation
	} else { // the peer is unknown; the driver will report a working path again
		if !in.Up {
			delete(m.conns.paths, in.Peer)
		}
		return
	}
	next.RTT = quantise(old.RTT, in.RTT)
	if !in.Up {
		next.RTT = 0
	}
	m.conns.paths[in.Peer] = next
	if c == nil || next == old {
		return
	}
	if next.Trusted != old.Trusted {
		m.dialler.touch()
	}
	if next.Up && !old.Up {
		m.event(LevelInfo, c.label()+": connection fully established")
	}
	switch {
	case old.Up && !next.Up:
		m.ownLost()
	case old.Up && old.Overlay == next.Overlay && old.MTU == next.MTU && old.Address == next.Address && old.Stream == next.Stream:
		m.ownRTTChanged()
		if old.RTT != 0 {
			m.topo.touch(m.now, rttRecomputeInterval)
			return
		}
	default:
		m.ownGained()
	}
	m.stale = true
}

const rttStep = 100 * time.Microsecond

// quantise returns the round-trip time to publish, given the published one and a new measurement. It keeps old unless rtt differs by more
// than a quarter and by more than hopCost, so that jitter creates no new record versions.
func quantise(old, rtt time.Duration) time.Duration {
	if rtt <= 0 {
		return old
	}
	diff := (rtt - old).Abs()
	if old > 0 && (diff <= old/4 || diff <= hopCost) {
		return old
	}
	return max(rtt.Round(rttStep), rttStep)
}
