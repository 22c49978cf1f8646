package dataplane

import (
	"bytes"
	"slices"
	"time"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/peer/session"
	"weave.example/weave/peer/wire"
)

// takeHandshakes handles first and all messages that are queued behind it. A backlog holds repetitions, of which only the newest can
// succeed, and copies that took different paths. It is therefore handled newest first, and what is obsolete costs no cryptography.
func (l *SessionLoop) takeHandshakes(first datapath.Datagram) {
	batch := []datapath.Datagram{first}
	for range len(l.DP.Handshakes) {
		batch = append(batch, <-l.DP.Handshakes)
	}
	for _, d := range slices.Backward(batch) {
		l.handshake(d, len(batch) > loadThreshold)
	}
}

func (l *SessionLoop) handshake(d datapath.Datagram, underLoad bool) {
	if l.DP.OfferToClients(d) {
		return
	}
	typ, _, _ := wire.MessageType(d.Bytes)
	if typ == wire.TypeProbe {
		l.answerProbe(d)
		return
	}
	now := l.now()
	if typ == wire.TypeInitiation && l.recent.obsolete(d, now) {
		l.DP.Counters.Handshakes[session.DropReplay].Add(1)
		return
	}
	if l.step(now, session.Datagram{From: d.From, Bytes: d.Bytes, UnderLoad: underLoad}, d.From) && typ == wire.TypeInitiation {
		l.recent.add(d)
	}
}

// staleAfter is how long an initiation may wait in the queue. Its sender has given it up by then.
const staleAfter = HandshakeTimeoutMax

// HandshakeTimeoutMax limits the back-off between initiations; see session.Limits.
const HandshakeTimeoutMax = 15 * time.Second

// answeredInitiations holds the last initiations that were answered. Only these authenticated ones make others obsolete, so a forged
// source address displaces nothing.
type answeredInitiations struct {
	list [16]datapath.Datagram
	next int
}

func (a *answeredInitiations) add(d datapath.Datagram) {
	a.list[a.next], a.next = d, (a.next+1)%len(a.list)
}

// obsolete reports whether an initiation is stale, a copy of an answered one, or older than an answered one from the same origin.
func (a *answeredInitiations) obsolete(d datapath.Datagram, now time.Time) bool {
	return now.Sub(d.At) > staleAfter || slices.ContainsFunc(a.list[:], func(o datapath.Datagram) bool {
		return bytes.Equal(o.Bytes, d.Bytes) || o.From == d.From && o.At.After(d.At)
	})
}
