package peer

import (
	"cmp"
	"time"
)

// Hosts that start together are slow to answer. If each dialled all peers at once, and a peer's next address whenever the last was slow,
// most connections would be duplicates. Their work would delay the answers further, until greetings time out and are dialled again.
//
// A host therefore has only a few dials under way, and each holds its place until it joins, fails or is overdue. A peer is not dialled
// while a connection with it is under way, unless that is an overdue dial without an answer. All waits stretch with the lag: the time that
// recent connections took to join.

const (
	// maxUnderWay limits the dials that hold a place.
	maxUnderWay = 4
	// A dial is overdue after staggerDelay without an answer, and after answeredPatience with one, as from a stalled daemon.
	answeredPatience = 3 * time.Second
	// politeRounds is how many times the lag a peer needs to dial all others of a full mesh. That time is added to politeDelay,
	// if the peer is reachable through others meanwhile.
	politeRounds = sparseAbove / maxUnderWay
	// lagHold keeps the lag up until the next connection can have joined. Otherwise the slowest hosts would forget that they are slow.
	lagHold = 4
)

// noteAnswer records that a dial has a TCP connection.
func (k *dialler) noteAnswer(address string) {
	if a := k.attempts[address]; a != nil && a.state == attemptDialling {
		a.answered = true
	}
}

// noteLag records how long a connection has taken until its Hello was accepted.
func (k *dialler) noteLag(c *conn, now time.Time) {
	began := c.upAt
	if a := k.attempts[c.dialled]; a != nil && a.conn == c.id && !a.began.IsZero() {
		began = a.began
	}
	k.lag.add(now, now.Sub(began))
}

// greetingPatience returns how long a new connection may take to send its Hello.
func (k *dialler) greetingPatience(now time.Time) time.Duration {
	return greetingTimeout + (4 * k.lag.get(now)).Truncate(time.Second)
}

// urgent reports whether an address is dialled without waiting for a place: it is a target, or its peer is restarting.
func (a *attempt) urgent(now time.Time) bool {
	return a.explicit || now.Sub(a.ended) < restartingFor
}

// keyAt returns the X25519 key of the peer that is expected at an address, or zero if it is unknown.
func (m *Mesh) keyAt(a *attempt) [32]byte {
	if s := m.topo.crdt.get(cmp.Or(a.to, a.peer)); s != nil {
		return s.x25519
	}
	return [32]byte{}
}

// dialWindow decides which of the attempts that are due may be dialled at one moment.
type dialWindow struct {
	now     time.Time
	lag     time.Duration
	dials   int               // that hold a place
	keys    map[[32]byte]bool // of the peers with which a connection is under way
	changes time.Time         // when time alone may next admit an attempt; zero if it cannot
}

// dialWindow returns the window of this moment.
func (m *Mesh) dialWindow() *dialWindow {
	w := &dialWindow{now: m.now, lag: m.dialler.lag.get(m.now), keys: map[[32]byte]bool{}}
	for _, a := range m.dialler.attempts {
		if a.state == attemptDialling || a.state == attemptConnected && !m.conns.joinedConn(a.conn) {
			w.add(a, m.keyAt(a))
		}
	}
	for _, c := range m.conns.byID {
		if !c.joined {
			w.keys[c.static] = true
		}
	}
	return w
}

// add counts a dial that is under way. key is the result of keyAt.
func (w *dialWindow) add(a *attempt, key [32]byte) {
	patience := staggerDelay
	if a.answered {
		patience = answeredPatience
	}
	overdue := a.began.Add(max(patience, 2*w.lag))
	expected := w.now.Before(overdue)
	if expected {
		w.dials++
		w.changes = earlier(w.changes, overdue)
	}
	if (expected || a.answered) && key != [32]byte{} {
		w.keys[key] = true
	}
}

// admits reports whether an attempt may be dialled. key is the result of keyAt.
func (w *dialWindow) admits(a *attempt, key [32]byte) bool {
	turn := a.due().Add(politeRounds * w.lag)
	switch {
	case a.urgent(w.now):
	case w.dials >= maxUnderWay, w.keys[key]:
		return false
	case a.polite && a.present && w.now.Before(turn):
		w.changes = earlier(w.changes, earlier(turn, w.now.Add(politeDelay))) // the lag decays
		return false
	}
	return true
}
