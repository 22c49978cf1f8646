package filter

import (
	"strings"
	"testing"
)

// A half-closed connection lasts as long as an open one, and a closed one does not.
func TestClosing(t *testing.T) {
	flags := map[byte]byte{'S': tcpSYN, 'A': tcpACK, 'F': tcpFIN | tcpACK, 'R': tcpRST}
	// The steps follow a handshake: a segment of the client or the server, or a change of the policy.
	for steps, open := range map[string]bool{
		"cF sA":                true,
		"sF cA":                true,
		"cF cF sA":             true,
		"change cF sA":         true,
		"cF change cF":         true,
		"sF change sF":         true,
		"cF sF cA cS sA cA sF": true,
		"cF sA cS sA cA sF":    true,
		"cF sA sF cA":          false,
		"sF cA cF sA":          false,
		"cF sF cA cF":          false,
		"sF cF sA cF":          false,
		"change cF sF":         false,
		"cF change sF":         false,
		"sF change cF":         false,
		"cF sR":                false,
		"sR cF":                false,
		"cR cF":                false,
		"change cR":            false,
	} {
		r := newRig(t, sample)
		for step := range strings.FieldsSeq("cS sA cA " + steps) {
			switch {
			case step == "change":
				r.set(sample)
			case step[0] == 'c':
				r.want(true, tcp("10.0.0.1", "10.0.1.1", 1000, 5432, flags[step[1]]), steps)
			default:
				r.want(true, tcp("10.0.1.1", "10.0.0.1", 5432, 1000, flags[step[1]]), steps)
			}
		}
		r.now += FlowClosed
		if open {
			r.now += FlowTCP - FlowClosed - 1
		}
		r.want(open, tcp("10.0.1.1", "10.0.0.1", 5432, 1000, tcpACK), steps+": a late reply")
	}
}
