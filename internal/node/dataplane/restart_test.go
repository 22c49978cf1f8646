package dataplane

import (
	"slices"
	"testing"
	"time"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/peer"
	"weave.example/weave/peer/session"
	"weave.example/weave/tun/tuntest"
)

// newPatientCrew returns three sides whose session machines never repeat a handshake, so that a lost one fails the test.
func newPatientCrew(t *testing.T) *crew {
	c := &crew{t: t, sides: make([]*side, 3), taps: make([]*tuntest.End, 3)}
	for i := range c.sides {
		c.renew(i)
	}
	return c
}

// renew replaces side i by one with the same identity that knows nothing and is not running.
func (c *crew) renew(i int) {
	user, tap := tuntest.Pipe(4096)
	limits := session.Limits{RekeyTimeout: time.Hour, InitiationGap: time.Nanosecond} // no daemon restarts within the usual gap
	c.sides[i] = newSideWith(c.t, tap, [32]byte{1: byte(i + 1)}, limits)
	c.taps[i] = user
	c.sides[i].dp.Self = crewName(i)
}

// start runs side i, which already knows its peers when their first messages arrive.
func (c *crew) start(i int, peers ...neighbour) {
	l := c.sides[i].sessions
	l.Want(desiredFor(peers...))
	l.sync(c.t.Context(), l.now())
	c.sides[i].run(c.t)
}

// awaitLink waits until sides i and k have a link with each other.
func (c *crew) awaitLink(i, k int) {
	c.t.Helper()
	has := func(i, k int) bool {
		r := c.sides[i].dp.Table.Load().Names[crewName(k)]
		return r.Link.Load() != nil && r.Keys.Sending() != nil
	}
	eventually(c.t, func() bool { return has(i, k) && has(k, i) })
}

func unrouted(n neighbour) neighbour {
	n.via = peer.Name{}
	return n
}

// A handshake that was lost for lack of a route goes on when the route appears, at whichever end that is.
func TestHandshakesFollowRoutes(t *testing.T) {
	c := newPatientCrew(t)
	c.sides[0].sessions.Returning, c.sides[2].sessions.Returning = true, true // both initiate at once
	c.start(0, c.linked(1), c.member(2))
	c.start(1, c.linked(0), c.linked(2))
	c.start(2, c.linked(1), c.member(0))
	c.awaitLink(0, 1)
	c.awaitLink(1, 2)
	c.sides[0].sessions.Want(desiredFor(c.linked(1), c.behind(2, 1)))
	eventually(t, func() bool { return len(c.sides[2].dp.Table.Load().Keys) > 1 })
	c.sides[2].sessions.Want(desiredFor(c.linked(1), c.behind(0, 1)))
	c.meet()
}

// A streamEnd is a side whose only path is a control connection. Its loop does not run: the test takes its steps.
type streamEnd struct {
	*side
	other neighbour
	sent  map[uint64][][]byte // by connection
}

// newStreamEnds returns two ends that know each other. The second leaves the first handshake to the first.
func newStreamEnds(t *testing.T) (initiator, responder *streamEnd) {
	c := newPatientCrew(t)
	var ends []*streamEnd
	for i, s := range c.sides[:2] {
		e := &streamEnd{side: s, other: c.member(1 - i), sent: map[uint64][][]byte{}}
		s.dp.Stream = func(conn uint64, msg []byte) { e.sent[conn] = append(e.sent[conn], slices.Clone(msg)) }
		t.Cleanup(s.dp.CloseSockets)
		ends = append(ends, e)
	}
	slices.SortFunc(ends, func(a, b *streamEnd) int { return slices.Compare(a.sessions.Self[:], b.sessions.Self[:]) })
	return ends[0], ends[1]
}

// connect makes conn the control connection. No time has passed since the start.
func (e *streamEnd) connect(t *testing.T, conn uint64) {
	e.other.conn = conn
	e.sessions.Want(desiredFor(e.other))
	e.sessions.sync(t.Context(), e.dp.Started)
}

// receive handles the handshake messages that the other end has sent on conn.
func (e *streamEnd) receive(from *streamEnd, conn uint64) {
	for _, msg := range from.sent[conn] {
		e.sessions.handshake(datapath.Datagram{From: datapath.StreamOrigin(conn), Bytes: msg, At: time.Now()}, false)
	}
}

func (e *streamEnd) hasKey() bool { return e.machine.Keys(e.other.key).Sending() != nil }

// A handshake goes on when its control connection is closed as a duplicate, at whichever step that is.
func TestHandshakesFollowConnections(t *testing.T) {
	const closed, kept = 1, 2
	for name, steps := range map[string]func(t *testing.T, a, b *streamEnd){
		"the initiation is lost": func(t *testing.T, _, b *streamEnd) {
			b.connect(t, kept)
		},
		"the response is lost": func(t *testing.T, a, b *streamEnd) {
			b.receive(a, closed)
			b.connect(t, kept)
		},
		"the initiation is read late": func(t *testing.T, a, b *streamEnd) {
			b.connect(t, kept)
			b.receive(a, closed)
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newStreamEnds(t)
			a.connect(t, closed)
			b.connect(t, closed)
			steps(t, a, b)
			a.connect(t, kept)
			b.receive(a, kept)
			a.receive(b, kept)
			if !a.hasKey() {
				t.Error("the initiator has no key")
			}
		})
	}
}

// A restarted peer gets no initiation that its predecessor has answered. It would take that for a new one, and delay its own.
func TestAnsweredInitiationIsNotRepeated(t *testing.T) {
	a, b := newStreamEnds(t)
	a.connect(t, 1)
	b.connect(t, 1)
	b.receive(a, 1)
	a.receive(b, 1)
	if !a.hasKey() {
		t.Fatal("the initiator has no key")
	}
	a.other.uid++
	a.connect(t, 2)
	if len(a.sent[2]) > 0 {
		t.Errorf("the new connection carries %x, want nothing", a.sent[2])
	}
}

// A relay that has restarted carries frames before the mesh has any route.
func TestRestartedRelayNeedsNoRoutes(t *testing.T) {
	c := newPatientCrew(t)
	c.start(0, c.linked(1))
	c.start(1, c.linked(0), c.linked(2))
	c.start(2, c.linked(1))
	c.awaitLink(0, 1)
	c.awaitLink(1, 2)
	for _, end := range []int{0, 2} {
		c.sides[end].sessions.Want(desiredFor(c.linked(1), c.behind(2-end, 1)))
	}
	c.meet()

	c.sides[1].stop() // or it would answer the handshakes that are meant for its successor
	c.renew(1)
	relay := unrouted(c.linked(1))
	relay.uid++
	for _, end := range []int{0, 2} {
		c.sides[end].sessions.Want(desiredFor(relay))
	}
	c.sides[1].sessions.Returning = true
	c.start(1, unrouted(c.linked(0)), unrouted(c.linked(2)))
	c.awaitLink(0, 1)
	c.awaitLink(1, 2)
	c.meet()
	eventually(t, func() bool { return c.sides[1].dp.Table.Load().Names[crewName(2)].Passed.Frames.Load() > 0 })
}
