package dataplane

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/peer/session"
)

// trust sets whether data to the other end may go in clear.
func (e *streamEnd) trust(t *testing.T, trusted bool) {
	e.other.clear = trusted
	e.connect(t, 1)
}

// backlog takes the messages that the other end has sent, newest first like takeHandshakes.
func (e *streamEnd) backlog(from *streamEnd) {
	slices.Reverse(from.sent[1])
	e.receive(from, 1)
	delete(from.sent, 1)
}

// reaches sends a data message, and reports whether the other end opens it.
func (e *streamEnd) reaches(to *streamEnd) bool {
	out := e.machine.Keys(e.other.key).Sending()
	if out == nil {
		return false
	}
	in, known := to.dp.Table.Load().Keys[out.RemoteIndex()]
	msg, err := out.Seal(nil, nil)
	if !known || err != nil {
		return false
	}
	_, err = in.Pair.Open(msg)
	return err == nil
}

// The two ends learn of a change of trust at different times, often in the middle of a handshake. They need no timer to agree on keys.
func TestHandshakesFollowTrust(t *testing.T) {
	// In a script, a+ and a- set the trust of end a, and a< lets it read.
	for name, script := range map[string]string{
		"both gain it":                    "a- b- b< a< a+ b+",
		"both lose it":                    "a+ b+ b< a< a- b-",
		"one gains it after its response": "a- b- b< b+ a< a+",
		"one loses it after its response": "b+ a- a< b< b-",
		"one gains it at once":            "b+ a- b< a< a+",
		"one has it for a moment":         "b- a- b+ b< b-",
		"one lacks it for a moment":       "a+ b+ b< a< a- b< a+",
		"a response in clear comes late":  "a+ b+ b< a- a< b-",
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newStreamEnds(t)
			b.sessions.Returning = true // both initiate at once
			for _, word := range strings.Fields(script + " a< b< a< b<") {
				e, other := a, b
				if word[0] == 'b' {
					e, other = b, a
				}
				if word[1] == '<' {
					e.backlog(other)
				} else {
					e.trust(t, word[1] == '+')
				}
				for _, k := range e.dp.Table.Load().Keys {
					if !e.other.clear && k.Pair.Suite() == session.SuiteClear {
						t.Fatalf("after %s, an end without trust has a key for clear text", word)
					}
				}
			}
			a.reaches(b) // the keepalives, which confirm the keys of responders
			b.reaches(a)
			for from, to := range map[*streamEnd]*streamEnd{a: b, b: a} {
				if !from.reaches(to) {
					t.Errorf("%v has no key that the other end knows", from.dp.Self)
				} else if got, want := from.machine.Keys(from.other.key).Sending().Suite(), cipherWith(&from.other); got != want {
					t.Errorf("%v sends with %v, want %v", from.dp.Self, got, want)
				}
			}
		})
	}
}

// Clear text takes no path outside the trusted subnets, however this host learns of the path.
func TestClearTextTakesTrustedPaths(t *testing.T) {
	inside, outside := netip.MustParseAddrPort("127.0.1.1:9"), netip.MustParseAddrPort("127.0.2.1:9")
	relay := datapath.RelayOrigin(crewName(2))
	for name, learn := range map[string]func(a, b *streamEnd, from netip.AddrPort){
		"from the mesh": func(a, _ *streamEnd, from netip.AddrPort) {
			a.other.candidates, a.other.via = []netip.AddrPort{from}, crewName(2)
			a.sessions.Want(desiredFor(a.other, neighbour{name: crewName(2), key: session.PublicKey{9}, conn: 2}))
			a.sessions.sync(t.Context(), a.dp.Started)
		},
		"from data": func(a, _ *streamEnd, from netip.AddrPort) {
			a.sessions.roam(a.sessions.named(a.other.name), from, time.Now())
		},
		"from a response": func(a, b *streamEnd, from netip.AddrPort) {
			b.backlog(a)
			a.sessions.handshake(datapath.Datagram{From: from, Bytes: b.sent[1][0], At: time.Now()}, false)
		},
	} {
		for _, from := range []netip.AddrPort{inside, outside, relay} {
			for _, trusted := range []bool{false, true} {
				a, b := newStreamEnds(t)
				a.sessions.Fast.Trusted = []netip.Prefix{netip.MustParsePrefix("127.0.1.0/24")}
				a.trust(t, trusted)
				b.trust(t, trusted)
				learn(a, b, from)
				w := datapath.CandidateOf(from)
				_, got := a.sessions.named(a.other.name).paths.Report(w)
				if want := !trusted || from == inside; got != want {
					t.Errorf("%s, trusted: %t: %v is a candidate: %t, want %t", name, trusted, w, got, want)
				}
			}
		}
	}
}
