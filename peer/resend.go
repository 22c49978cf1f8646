package peer

import (
	"maps"
	"slices"
	"time"

	"weave.example/weave/peer/wire"
)

// A connection that a firewall drops loses messages until its ends notice. Each peer therefore keeps the latest broadcasts, and resends
// them to a neighbour that may have missed them:
//   - our connection to it was lost and is back, or
//   - it has lost its connection to the sender, which passToAll had relied on.
//
// The receiver's window drops duplicates.
const (
	resendFor   = 20 * time.Second // longer than it takes to notice the loss and reconnect
	resendCount = messageWindow
	resendBytes = 1 << 20
)

// recent holds the broadcasts that may have to be resent.
type recent struct {
	passed []passed // oldest first
	bytes  int      // total size of their contents
	cut    map[Name]cut
}

// passed is a broadcast as it was forwarded.
type passed struct {
	at      time.Time
	from    Name
	message *wire.Control
}

func (p passed) size() int { return len(p.message.GetSubsystemMessage().GetContent()) }

// cut records the loss of the connection to one incarnation of a peer.
type cut struct {
	at          time.Time
	incarnation uint64
}

func (r *recent) keep(p passed) {
	r.passed, r.bytes = append(r.passed, p), r.bytes+p.size()
}

// expire drops the entries that exceed the limits on age, count and size.
func (r *recent) expire(now time.Time) {
	for len(r.passed) > 0 && (len(r.passed) > resendCount || r.bytes > resendBytes || now.Sub(r.passed[0].at) > resendFor) {
		r.bytes -= r.passed[0].size()
		r.passed = slices.Delete(r.passed, 0, 1)
	}
	if len(r.passed) == 0 {
		r.passed = nil
	}
	maps.DeleteFunc(r.cut, func(_ Name, c cut) bool { return now.Sub(c.at) > resendFor })
}

// noteCut records that a joined connection has ended.
func (r *recent) noteCut(now time.Time, c *conn) {
	if r.cut == nil {
		r.cut = make(map[Name]cut)
	}
	r.cut[c.peer] = cut{now, c.incarnation}
}

// resendAfterCut resends the recent broadcasts on a connection that replaces a lost one.
func (m *Mesh) resendAfterCut(c *conn) {
	if was, ok := m.messages.cut[c.peer]; !ok || was.incarnation != c.incarnation {
		return
	}
	delete(m.messages.cut, c.peer)
	for _, p := range m.messages.passed {
		if p.from != c.peer {
			m.send(c.id, p.message)
		}
	}
}

// resendAround resends a peer's recent broadcasts to the neighbours that its record no longer lists. In a sparse network passToAll has
// already sent them there.
func (m *Mesh) resendAround(was, now *Record) {
	fromIt := func(p passed) bool { return p.from == now.Name }
	if m.overlay.sparse || was.Incarnation != now.Incarnation || !slices.ContainsFunc(m.messages.passed, fromIt) {
		return
	}
	for _, c := range m.conns.joined() {
		if !was.names(c.peer) || now.names(c.peer) {
			continue
		}
		for _, p := range m.messages.passed {
			if fromIt(p) {
				m.send(c.id, p.message)
			}
		}
	}
}
