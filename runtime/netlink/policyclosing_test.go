package netlink

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// The server's answer makes a connection last, because the flow cache may hide the client's next segments.
func TestPolicyOpening(t *testing.T) {
	connectionsLast(t, "", []string{"flows4"}, map[string]bool{
		"cS sB":                true,
		"cS cS sB":             true,
		"cS change sB":         true,
		"cS sB cA cF sF cS sB": true,
		"cS":                   false,
		"cS sR":                false,
		"cS sB cR":             false,
		"cS sB cR sB":          false,
		"cS sB cA cF sF sB":    false,
	})
}

// A half-closed connection lasts as long as an open one, and a closed one does not. Package filter has the same cases.
func TestPolicyClosing(t *testing.T) {
	connectionsLast(t, "cS sA cA ", []string{"flows4", "half4"}, map[string]bool{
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
	})
}

// connectionsLast checks whether sets keep a connection for hours after the first steps and those of a case. A step is a segment of the
// client or the server, or a change of the policy. B stands for both SYN and ACK.
func connectionsLast(t *testing.T, first string, sets []string, cases map[string]bool) {
	h := host(t)
	r := flowRigWith(t, h, false)
	allow := func() {
		must(t, h.SetPolicy(&runtime.Policy{Allow: true, Sides: []runtime.Side{{Any: true}}, Members: [][]netip.Addr{nil}}))
	}
	allow()
	conn, err := nft.Open(h.ns.NS)
	must(t, err)
	defer conn.Close()
	flags := map[byte]byte{'S': 0x02, 'B': 0x12, 'A': 0x10, 'F': 0x11, 'R': 0x04}
	var port byte
	for steps, open := range cases {
		port++
		for step := range strings.FieldsSeq(first + steps) {
			if step == "change" {
				allow()
				continue
			}
			frame := changed(flowFrame(false, unix.IPPROTO_TCP, flags[step[1]]), 34, 0x80, port)
			if step[0] == 's' {
				frame = changed(frame, 26, 10, 2, 1, 99, 10, 2, 1, 1, 0, 80, 0x80, port)
			}
			if !r.arrives(frame) {
				t.Fatalf("%s: %s does not pass", steps, step)
			}
		}
		for _, set := range sets {
			list, err := conn.ElementCounters(nft.Table{Family: nft.FamilyBridge, Name: "weave-policy"}, set)
			must(t, err)
			var left time.Duration
			for _, e := range list {
				if e.Key[13] == port || e.Key[17] == port {
					left = max(left, e.Expires)
				}
			}
			if open && left < 179*time.Minute || !open && left > time.Minute {
				t.Errorf("%s: %s keeps the connection for %v", steps, set, left)
			}
		}
	}
}
