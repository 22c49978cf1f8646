package paths

import (
	"time"

	"weave.example/weave/peer/session"
)

// repeatFor is how long a handshake message may be repeated. The session machine then sends a new one.
const repeatFor = 5 * time.Second

// sentHandshakes holds the unanswered initiation and the last response that were sent to a peer. They are repeated when a route appears or
// the control connection changes, because a restart loses them in two ways. One that needs a relay has no route yet. Or both ends dial at
// once, and it takes the connection that is then closed as a duplicate. Even where UDP works, the copy of an initiation in that connection
// may be the one that is answered. The peer drops a message that it already has.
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
