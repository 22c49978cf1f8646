package peer

import (
	"maps"
	"slices"
	"time"

	"weave.example/weave/peer/wire"
)

// A connection that a firewall drops swallows messages until its ends notice. So each peer keeps the latest messages to everybody, and
// sends them to a neighbour that may have missed them:
//
//   - the connection with it was lost, and is back;
//   - it has lost its connection with their sender, which passToAll had relied on.
//
// The receiver's window drops those that it has.
const (
	resendFor   = 20 * time.Second // longer than it takes to notice and to connect again
	resendCount = tellWindow
	resendBytes = 1 << 20
)

// recent is what may have to be sent again.
type recent struct {
	passed []passed // oldest first
	bytes  int      // of their contents
	cut    map[Name]cut
}

// passed is a message to everybody as it was sent on.
type passed struct {
	at      time.Time
	from    Name
	message *wire.Control
}

func (p passed) size() int { return len(p.message.GetSubsystemMessage().GetContent()) }

// cut is the end of a connection with one run of a peer.
type cut struct {
	at          time.Time
	incarnation uint64
}

func (r *recent) keep(p passed) {
	r.passed, r.bytes = append(r.passed, p), r.bytes+p.size()
}

// expire drops what is too old or too much.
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

// noteCut remembers that a joined connection has ended.
func (r *recent) noteCut(now time.Time, c *conn) {
	if r.cut == nil {
		r.cut = make(map[Name]cut)
	}
	r.cut[c.peer] = cut{now, c.uid}
}

// resendAfterCut sends the recent messages on a connection that replaces a lost one.
func (m *Mesh) resendAfterCut(c *conn) {
	if was, ok := m.messages.cut[c.peer]; !ok || was.incarnation != c.uid {
		return
	}
	delete(m.messages.cut, c.peer)
	for _, p := range m.messages.passed {
		if p.from != c.peer {
			m.send(c.id, p.message)
		}
	}
}

// resendAround sends a peer's recent messages to the neighbours that its record no longer names. In a sparse network they have got them.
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
