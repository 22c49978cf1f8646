package dataplane

import (
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/peer/session"
)

// repeatFor is how long a handshake message may be repeated. The session machine then sends a new one.
const repeatFor = 5 * time.Second

// sentHandshakes holds the unanswered initiation and the last response that were sent to a peer. They are repeated when a route appears or
// the control connection changes, because a restart loses them in two ways. One that needs a relay has no route yet. Or both ends dial at
// once, and it takes the connection that is then closed as a duplicate. Even where UDP works, the copy of an initiation in that connection
// may be the one that is answered. The peer drops a message that it already has.
type sentHandshakes struct {
	initiation, response sentHandshake
	crossed              bool // the response was sent after the initiation
}

type sentHandshake struct {
	session.Send
	at time.Time
}

// keep records a message. Only a response names its address.
func (h *sentHandshakes) keep(s session.Send, now time.Time) {
	h.crossed = s.To.IsValid()
	if s.To.IsValid() {
		h.response = sentHandshake{s, now}
	} else {
		h.initiation = sentHandshake{s, now}
	}
}

// repeatHandshakes sends the recent handshake messages for a peer again.
func (l *SessionLoop) repeatHandshakes(p *peerState, now time.Time) {
	for _, s := range [...]sentHandshake{p.handshakes.initiation, p.handshakes.response} {
		if now.Sub(s.at) < repeatFor {
			l.send(s.Send)
		}
	}
}

// trialFor is how long a key on trial may leave a heartbeat unanswered, on a fast path between hosts that do not lag.
const trialFor = time.Second

// keyTrial is the test of a key whose handshake crossed one of the peer's. A peer that drops its keys, in a restart or a change of trust,
// starts a handshake to replace them. If that overtakes the peer's earlier response, this host ends up sending with the dropped key. The
// session machine cannot tell, because the peer's messages still arrive. The zero value means no trial.
type keyTrial struct {
	since time.Time
	limit time.Duration
}

// complete records that the initiation was answered, and returns the trial of its key.
func (h *sentHandshakes) complete(now time.Time) keyTrial {
	took := now.Sub(h.initiation.at)
	h.initiation = sentHandshake{} // a restarted peer would accept it, and refuse the next as too early
	if !h.crossed {
		return keyTrial{}
	}
	return keyTrial{since: now, limit: trialFor + 2*took}
}

// judgeKey replaces a key on trial if the peer has answered none of its heartbeats in time.
func (l *SessionLoop) judgeKey(p *peerState, now time.Time) {
	if !p.roundTrip.Before(p.trial.since) {
		p.trial = keyTrial{}
		return
	}
	limit := max(p.trial.limit, p.paths.Patience(now))
	overdue := func(b probe) bool {
		return b.candidate == p.paths.Best() && !b.at.Before(p.trial.since) && now.Sub(b.at) >= limit
	}
	if slices.ContainsFunc(p.probes, overdue) {
		p.trial = keyTrial{}
		l.step(now, session.Rekey{Key: p.Key}, netip.AddrPort{})
	}
}
