package paths

import (
	"time"

	"weave.example/weave/peer/session"
)

// repeatFor is how long a handshake message may be repeated. The session machine then sends a new one.
const repeatFor = 5 * time.Second

// sentHandshakes holds the last initiation and the last response that were sent to a peer. Both are lost if they need a relay and there is
// no route yet, as after a restart. They are therefore repeated when a route appears. The peer drops a message that it already has.
type sentHandshakes struct{ initiation, response sentHandshake }

type sentHandshake struct {
	session.Send
	at time.Time
}

// keep records a message. Only a response names its address.
func (h *sentHandshakes) keep(s session.Send, now time.Time) {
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
