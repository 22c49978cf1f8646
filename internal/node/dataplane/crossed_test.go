package dataplane

import (
	"slices"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/peer"
)

// play runs a script on two ends that both initiate at once. a+ and a- set the trust of end a. a< lets it read its backlog, and a! only
// the newest message. a> sends data.
func play(t *testing.T, script string) (a, b *streamEnd) {
	a, b = newStreamEnds(t)
	b.sessions.Returning = true
	others := map[*streamEnd]*streamEnd{a: b, b: a}
	for word := range strings.FieldsSeq(script) {
		e := a
		if word[0] == 'b' {
			e = b
		}
		other := others[e]
		switch word[1] {
		case '<':
			e.backlog(other)
		case '!':
			all := other.sent[1]
			last := max(len(all)-1, 0)
			other.sent[1] = all[last:]
			e.backlog(other)
			other.sent[1] = all[:last]
		case '>':
			e.reaches(other)
		default:
			e.trust(t, word[1] == '+')
		}
	}
	return a, b
}

// beat reads the backlog and ticks. The heartbeats are answered if each end has the other's key.
func (e *streamEnd) beat(t *testing.T, other *streamEnd, now time.Time) {
	e.backlog(other)
	e.sessions.tick(t.Context(), now)
	if !e.reaches(other) || !other.reaches(e) {
		return
	}
	p := e.sessions.named(e.other.name)
	for _, sent := range slices.Clone(p.probes) {
		e.sessions.answered(t.Context(), p, datapath.HeartbeatReply{Seq: sent.seq}, now)
	}
}

// beatUntil runs both ends from now until the simulated time end.
func beatUntil(t *testing.T, a, b *streamEnd, end time.Time) {
	for now := time.Now(); now.Before(end); now = now.Add(peer.PaceBusy) {
		a.beat(t, b, now)
		b.beat(t, a, now)
	}
}

// End a responds, drops that key and starts its own handshake, which overtakes the response. End b must not stay with the dropped key.
func TestOvertakenResponse(t *testing.T) {
	for name, script := range map[string]string{
		"by an initiation":     "a+ b+ a< a- a+ b< a< a>",
		"by a whole handshake": "a+ b+ a< a- a+ b! a< a> b<",
	} {
		t.Run(name, func(t *testing.T) {
			began := time.Now()
			a, b := play(t, script)
			if b.reaches(a) {
				t.Fatal("the script does not leave b with a key that a has dropped")
			}
			beatUntil(t, a, b, time.Now().Add(2*time.Second+2*time.Since(began)))
			if !a.reaches(b) || !b.reaches(a) {
				t.Error("one end sends with a key that the other has dropped")
			}
		})
	}
}

// Handshakes that cross and give working keys are not repeated.
func TestCrossedHandshakesStay(t *testing.T) {
	a, b := play(t, "a+ b+ a< b< a<")
	before := a.machine.Keys(a.other.key).Sending()
	beatUntil(t, a, b, time.Now().Add(10*time.Second))
	if before == nil || a.machine.Keys(a.other.key).Sending() != before {
		t.Error("the first key is not in use")
	}
}

// A new control connection carries no response whose key has ended with the trust.
func TestDroppedResponseIsNotRepeated(t *testing.T) {
	a, _ := play(t, "a+ b+ a<")
	response := a.sent[1][len(a.sent[1])-1]
	a.trust(t, false)
	a.connect(t, 2)
	if slices.ContainsFunc(a.sent[2], func(msg []byte) bool { return slices.Equal(msg, response) }) {
		t.Error("the response is repeated")
	}
}
