package peer

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer/wire"
)

// A clone is a machine that runs with a copy of another machine's state: its key, its name and the addresses that it may allocate. To other
// peers a clone looks like a restart of the original. The original therefore proves that it is still running, with a record that names the
// new incarnation as its rival. Only the key's owner can sign that record, and only a running peer can know the new Incarnation:
//
//	original                    neighbour                        clone
//	   │◄────── connected ──────►│                                │
//	   │                         │◄── a connection with that key ─┤
//	   │◄── the clone's record ──┤    (held back: our Hello)      │
//	   ├── record, rival: clone ►│                                │
//	   │                         ├── that record, Goodbye ───────►│ leaves
//
// If the two join through different neighbours, they learn of each other by gossip. In both cases the clone leaves the network by itself
// and saves that it is a clone.
const (
	// contestTime is how long a connected peer has to answer when another incarnation of it connects. If its record is late, it still
	// counts as running if any message of it arrives in the second half of that time.
	contestTime = 2 * time.Second
	// helloDelay is how long our Hello waits for the other end's if that end's key is already connected.
	helloDelay = time.Second
	// takeoverSeconds is how long a machine must have had a moved state to remain the original when the old machine returns.
	takeoverSeconds = 24 * 60 * 60
)

// contest determines whether a connected peer is still running after another incarnation of it has connected.
type contest struct {
	record *Signed // of the new incarnation
	half   time.Time
	end    time.Time
	next   time.Time // half or end
}

// contested starts a contest if another incarnation of c's peer is connected, and reports whether it did.
func (m *Mesh) contested(c *conn, s *Signed) bool {
	old := m.conns.byPeer[s.Record.Name]
	if old == nil || old.incarnation == s.Record.Incarnation {
		return false
	}
	half := m.now.Add(contestTime / 2)
	c.contest = &contest{record: s, half: half, end: m.now.Add(contestTime), next: half}
	m.send(old.id, recordsMessage(s.Wire()))
	m.probe(old)
	return true
}

// probe sends c's peer a request that it must answer.
func (m *Mesh) probe(c *conn) {
	m.send(c.id, &wire.Control{Kind: &wire.Control_Want{Want: &wire.Want{Names: [][]byte{c.peer[:]}}}})
}

// continueContest advances a contest whose timer has expired.
func (m *Mesh) continueContest(c *conn) {
	t, old := c.contest, m.conns.byPeer[c.contest.record.Record.Name]
	switch {
	case old == nil:
		c.contest = nil
		m.finishHello(c, t.record, verdict{})
	case m.now.Before(t.end):
		t.next = t.end
		m.probe(old)
	case old.heardAt.Before(t.half):
		m.closeConn(old, textRestarted(old.peer, old.record.Record.Nickname)) // see endContests
	default:
		m.decideContest(c, old)
	}
}

// rivalNamed decides the contest in which a connected peer has named its rival in the record s.
func (m *Mesh) rivalNamed(s *Signed) {
	old := m.conns.byPeer[s.Record.Name]
	if s.Record.Tenure.Rival == 0 || old == nil || old.incarnation != s.Record.Incarnation || len(m.conns.byID) == len(m.conns.byPeer) {
		return
	}
	for _, c := range m.conns.sorted() {
		if c.contest != nil && c.contest.record.Record.Incarnation == s.Record.Tenure.Rival {
			m.decideContest(c, old)
		}
	}
}

// decideContest ends a contest between two running incarnations by disconnecting the clone.
func (m *Mesh) decideContest(c, old *conn) {
	came, there := &c.contest.record.Record, &old.record.Record
	if older(came, there) {
		m.closeConn(old, cloneText(there, came)) // see endContests
		return
	}
	c.contest, c.original = nil, old.record
	m.finishHello(c, nil, verdict{refuse: cloneText(came, there)})
}

// endContests ends the contests against the peer n, whose connection has closed.
func (m *Mesh) endContests(n Name) {
	if n.IsZero() || len(m.conns.byID) == len(m.conns.byPeer) {
		return
	}
	for _, c := range m.conns.byID {
		if c.contest != nil && c.contest.record.Record.Name == n {
			c.contest.next = m.now.Add(time.Millisecond) // in the next step: this one may be about to join another connection
		}
	}
}

// Tenure holds the fields of a record that distinguish an original from its clone.
type Tenure struct {
	Settled uint64 // when the peer's state arrived on its current machine, Unix time in seconds
	Started uint64 // when the peer started, in the same unit
	Rival   uint64 // the latest other Incarnation with the same key that the peer has seen; 0 = none
}

// older reports whether a is the original and b the clone. All peers reach the same result.
func older(a, b *Record) bool {
	switch x, y := a.Tenure, b.Tenure; {
	case x.Settled > y.Settled:
		return !older(b, a)
	case x.Settled < y.Settled: // a is the original unless it returned long after b had replaced it
		return x.Started < y.Settled+takeoverSeconds
	case x.Started != y.Started:
		return x.Started < y.Started
	}
	return a.Incarnation < b.Incarnation
}

// rivalry is what we know of another incarnation with our key.
type rivalry struct {
	incarnation uint64
	lives       bool
}

// sameSelf reports whether a record has our key and name but another incarnation.
func (m *Mesh) sameSelf(r *Record) bool {
	return r.Key == m.cfg.Identity.PublicKey() && r.Name == m.cfg.Name && r.Incarnation != m.cfg.Incarnation
}

// meetRival handles a record for which sameSelf holds. lives is set if the record came from its own peer over a connection.
func (m *Mesh) meetRival(s *Signed, lives bool) {
	r, v := &s.Record, &m.own.rivalry
	if r.Incarnation != v.incarnation {
		*v = rivalry{incarnation: r.Incarnation}
		m.own.touch(m.now, 0) // let the rival know that we are running
	}
	if r.Version >= m.own.version {
		m.own.outbid(m.now, r.Version)
	}
	lives = lives || r.Tenure.Rival == m.cfg.Incarnation
	if !lives || v.lives || m.own.original != nil {
		return
	}
	v.lives = true
	if older(r, &m.own.signed.Record) {
		m.becomeClone(s)
		return
	}
	m.event(LevelWarn, cloneText(r, &m.own.signed.Record))
}

// textRestarted returns the reason for closing a connection in favour of one from a newer incarnation.
func textRestarted(n Name, nickname string) string {
	return "peer " + Label(n, nickname) + " restarted"
}

// meetClone handles a connection to another incarnation with our key, and returns the reason for refusing it.
func (m *Mesh) meetClone(c *conn, s *Signed) string {
	m.meetRival(s, true)
	if m.own.original != nil {
		return m.cloneOf()
	}
	m.publishOwn() // the new record names the rival
	own := m.own.signed
	c.original = &own
	return cloneText(&s.Record, &own.Record)
}

// becomeClone records that we are a clone of original. leaveAsClone then leaves the network.
func (m *Mesh) becomeClone(original *Signed) {
	m.own.original = original
	m.save(keyOriginal, marshal(original.Wire()))
}

// leaveAsClone leaves the network if we are a clone.
func (m *Mesh) leaveAsClone() {
	if m.own.original != nil && !m.left {
		m.event(LevelWarn, m.cloneOf())
		m.leave(m.cloneOf())
		m.own.floor = 0 // there is no point in outbidding while disconnected
		m.stale = true
	}
}

// rejoin lets a clone try to replace its original. If the original is still running, we become its clone again.
func (m *Mesh) rejoin() {
	if m.own.original == nil {
		return
	}
	m.own.original = nil
	m.own.rivalry = rivalry{}
	m.left = false
	m.save(keyOriginal, nil)
	m.dialler.touch()
	m.stale = true
}

// recallOriginal restores what becomeClone saved in an earlier run.
func (m *Mesh) recallOriginal(raw []byte) {
	var w wire.SignedRecord
	if len(raw) == 0 || proto.Unmarshal(raw, &w) != nil {
		return
	}
	if s, err := OpenRecord(&w); err == nil && m.sameSelf(&s.Record) {
		m.own.original = &s
	}
}

// originalReceived handles a record that arrives in place of a Hello. A neighbour that takes us for a clone sends the original's record
// this way.
func (m *Mesh) originalReceived(w *wire.SignedRecord) {
	if s, err := m.open(w); err == nil && m.sameSelf(&s.Record) {
		m.meetRival(s, false)
	}
}

// cloneOf returns the message for users that says we are a clone, or "" if we are not.
func (m *Mesh) cloneOf() string {
	if m.own.original == nil {
		return ""
	}
	return cloneText(&m.own.signed.Record, &m.own.original.Record)
}

// cloneText returns the message about a clone. Its remedy stops the daemon first, so that reset does not hand over the
// address ranges, which belong to the original.
func cloneText(clone, original *Record) string {
	return fmt.Sprintf("%s is a clone of %s and is kept out of the network: on the clone run 'weave stop' and 'weave reset --force', then launch it again",
		hostText(clone, original), hostText(original, clone))
}

// hostText names a host by its nickname and an address that other lacks, because a clone often has its original's host name.
func hostText(r, other *Record) string {
	for _, a := range r.Addresses {
		if ap, err := netip.ParseAddrPort(a); err == nil && !slices.Contains(other.Addresses, a) {
			return r.Nickname + " (" + ap.Addr().String() + ")"
		}
	}
	return r.Nickname
}
