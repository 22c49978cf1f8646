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

// A half-closed connection lasts as long as an open one, and a closed one does not. Package filter has the same cases.
func TestPolicyClosing(t *testing.T) {
	h := host(t)
	r := flowRigWith(t, h, false)
	allow := func() {
		must(t, h.SetPolicy(&runtime.Policy{Allow: true, Sides: []runtime.Side{{Any: true}}, Members: [][]netip.Addr{nil}}))
	}
	allow()
	conn, err := nft.Open(h.ns.NS)
	must(t, err)
	defer conn.Close()
	flags := map[byte]byte{'S': 0x02, 'A': 0x10, 'F': 0x11, 'R': 0x04}
	var port byte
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
		port++
		for step := range strings.FieldsSeq("cS sA cA " + steps) {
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
		for _, set := range []string{"flows4", "half4"} {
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
