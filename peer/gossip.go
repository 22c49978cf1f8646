package peer

import (
	"errors"
	"time"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/peer/wire"
)

const (
	// flushInterval is the minimum time between two batches of records to the neighbours.
	flushInterval       = 20 * time.Millisecond
	flushIntervalSparse = 50 * time.Millisecond
	// maxRecordsBytes is the approximate size limit of one Records message.
	maxRecordsBytes = 256 << 10
	// maxListed limits the entries in one received list of peers.
	maxListed = 2 * maxPeers
	maxReason = 256 // bytes of a Goodbye's reason that are kept

	textBadRecords = "sends records that are not accepted"
)

// flow is the gossip state of one neighbour.
type flow struct {
	pending map[Name]bool // records that it has not been sent yet
	// lazy is set if the neighbour gets only announcements, because records reach it faster through another peer. A peer that receives
	// records twice asks the slower sender to be lazy. In a sparse network the other connections thus form a spanning tree ("Epidemic
	// Broadcast Trees": Leitao, Pereira, Rodrigues, SRDS 2007).
	lazy    bool
	late    int    // duplicate records received, minus new ones
	work    bucket // its remaining work budget, see limits.go
	sumsAt  time.Time
	trouble string // how it misbehaves, for users
}

// gossip schedules the sending of records. Each neighbour's queue is flow.pending; a record queued twice is sent once, in its newest
// version.
type gossip struct {
	waiting    bool // a flow that is not lazy has pending records
	flushedAt  time.Time
	announceAt time.Time // zero if no lazy flow has pending records
	digestAt   time.Time
	turn       int              // index of the neighbour at which the next comparison round starts
	missing    map[Name]absent  // announced but not received
	graftAt    time.Time        // zero if nothing is missing
	asked      map[Name]request // requested but not received
	sums       sums
}

func (g *gossip) dueAt(flush time.Duration) time.Time {
	at := g.digestAt
	if g.waiting {
		at = earlier(at, g.flushedAt.Add(flush))
	}
	return earlier(earlier(at, g.announceAt), g.graftAt)
}

func (m *Mesh) flushEvery() time.Duration {
	if m.overlay.sparse {
		return flushIntervalSparse
	}
	return flushInterval
}

// spread queues a record for the neighbours that would not get it otherwise. It skips the connection that the record came from, the
// record's own incarnation, and the peers that the record lists as links, which get it directly. If one of those links has just broken, the
// next comparison repairs the gap.
func (g *gossip) spread(m *Mesh, s *Signed, from ConnID) {
	name := s.Record.Name
	for _, c := range m.conns.byPeer {
		if c.id == from || (c.peer == name && c.incarnation == s.Record.Incarnation) || (name != m.cfg.Name && s.Record.names(c.peer)) {
			continue
		}
		c.flow.pending[name] = true
		g.queue(m, c)
	}
}

// queue schedules the sending of c's pending records.
func (g *gossip) queue(m *Mesh, c *conn) {
	switch {
	case !c.flow.lazy:
		g.waiting = true
	case g.announceAt.IsZero():
		g.announceAt = m.now.Add(announceDelay)
	}
}

// runGossip sends the comparisons, grafts, records and announcements that are due.
func (m *Mesh) runGossip() {
	g := &m.gossip
	if g.digestAt.IsZero() {
		g.digestAt = m.now.Add(digestInterval)
	}
	if !m.now.Before(g.digestAt) {
		g.digestAt = m.now.Add(digestInterval)
		m.compareInTurn()
	}
	if m.due(g.graftAt) {
		m.graft()
	}
	flush := g.waiting && !m.now.Before(g.flushedAt.Add(m.flushEvery()))
	announce := m.due(g.announceAt)
	if !flush && !announce {
		return
	}
	if flush {
		g.waiting, g.flushedAt = false, m.now
	}
	if announce {
		g.announceAt = time.Time{}
	}
	for _, c := range m.conns.joined() {
		switch {
		case len(c.flow.pending) == 0 || (c.flow.lazy && !announce) || (!c.flow.lazy && !flush):
			continue
		case c.flow.lazy:
			m.announce(c)
		default:
			m.sendRecords(c, sortedNames(c.flow.pending))
		}
		clear(c.flow.pending)
	}
}

// sendRecords sends the records of the named peers, split into messages of about maxRecordsBytes.
func (m *Mesh) sendRecords(c *conn, names []Name) {
	var batch []*wire.SignedRecord
	size := 0
	for _, n := range names {
		s := m.topo.crdt.get(n)
		if s == nil {
			continue
		}
		length := len(s.bytes) + len(s.signature)
		if size+length > maxRecordsBytes && len(batch) > 0 {
			m.send(c.id, recordsMessage(batch...))
			batch, size = nil, 0
		}
		batch, size = append(batch, s.Wire()), size+length
	}
	if len(batch) > 0 {
		m.send(c.id, recordsMessage(batch...))
	}
}

func recordsMessage(all ...*wire.SignedRecord) *wire.Control {
	return &wire.Control{Kind: &wire.Control_Records{Records: &wire.Records{Records: all}}}
}

// received handles one message. A bad message never closes the connection, except for an unacceptable Hello.
func (m *Mesh) received(in Received) {
	c := m.conns.byID[in.Conn]
	if c == nil {
		return // already closed
	}
	c.heardAt = m.now
	if g, ok := in.Message.GetKind().(*wire.Control_Goodbye); ok {
		m.hangUp(c, spelling.Printable(g.Goodbye.GetReason(), maxReason, spelling.ControlsMarked))
		return
	}
	if !c.joined && c.contest == nil {
		if h, ok := in.Message.GetKind().(*wire.Control_Hello); ok && h.Hello != nil {
			c.sum = c.tiebreak + h.Hello.GetTiebreak()
			m.helloReceived(c, h.Hello)
			return
		}
		if r, ok := in.Message.GetKind().(*wire.Control_Records); ok && len(r.Records.GetRecords()) == 1 {
			m.originalReceived(r.Records.GetRecords()[0])
			return
		}
		m.counters.BadMessages++
		return
	}
	if !c.joined || !m.affordable(c, in.Message) {
		return
	}
	switch k := in.Message.GetKind().(type) {
	case *wire.Control_Records:
		m.recordsReceived(c, k.Records)
	case *wire.Control_Digest:
		m.wantNewer(c, k.Digest.GetEntries())
	case *wire.Control_Want:
		m.sendWanted(c, k.Want.GetNames())
	case *wire.Control_Summary:
		m.summaryReceived(c, k.Summary)
	case *wire.Control_Part:
		m.partReceived(c, k.Part)
	case *wire.Control_Announce:
		m.announceReceived(c, k.Announce.GetEntries())
	case *wire.Control_Graft:
		c.flow.lazy = false
		m.sendWanted(c, k.Graft.GetNames())
		m.gossip.queue(m, c)
	case *wire.Control_Prune:
		c.flow.lazy = true
		m.gossip.queue(m, c)
	case *wire.Control_Need:
		m.needReceived(c, k.Need)
	case *wire.Control_SubsystemMessage:
		m.messageReceived(c, k.SubsystemMessage)
	case *wire.Control_Rulings:
		m.rulingsReceived(c, k.Rulings)
	case *wire.Control_Heartbeat:
	default:
		if in.Message != nil && len(in.Message.ProtoReflect().GetUnknown()) > 0 { // a kind of a newer protocol
			m.counters.UnknownKinds++
		} else {
			m.badMessage(c)
		}
	}
}

func (m *Mesh) recordsReceived(c *conn, rs *wire.Records) {
	news, twice := 0, 0
	for _, w := range rs.GetRecords() {
		s, err := m.cfg.Records.parse(w)
		if err != nil {
			m.countBad(err)
			m.penalise(c, textBadRecords)
			continue
		}
		name := s.Record.Name
		_, solicited := m.gossip.asked[name]
		if !solicited && !m.charge(c, costRecord) {
			continue
		}
		bad, throttled := m.counters.refusals(), m.counters.Throttled
		if m.admit(s) {
			news++
			m.gossip.arrived(name)
			m.gossip.spread(m, s, c.id)
		} else if m.counters.refusals() != bad {
			m.penalise(c, textBadRecords)
		} else if m.counters.Throttled != throttled && name == c.peer {
			m.trouble(c, "publishes its record too often")
		}
		// The neighbour has this version, so do not send it back.
		if held := m.topo.crdt.get(name); held != nil {
			order := s.Compare(held)
			if order >= 0 {
				delete(c.flow.pending, name)
			}
			if order == 0 && !solicited {
				twice++
			}
		}
	}
	c.flow.late = max(c.flow.late+twice-news, -lateLimit)
	if c.flow.late >= lateLimit {
		m.becomeLazy(c)
	}
}

func (m *Mesh) countBad(err error) {
	switch {
	case errors.Is(err, ErrBadSignature):
		m.counters.BadSignatures++
	case errors.Is(err, ErrBadKey):
		m.counters.BadKeys++
	default:
		m.counters.BadRecords++
	}
}
