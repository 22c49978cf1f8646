package netlink

import (
	"net/netip"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
	"weave.example/weave/stack/tally"
)

// The flow cache stays on while traffic is counted, and each frame counts once, whether it skips the bridge or not.
func TestTallyWithFlowCache(t *testing.T) {
	h := host(t)
	r := newFlowRig(t, h)
	h.CountTraffic(true)
	for _, v6 := range []bool{false, true} {
		for _, proto := range []byte{unix.IPPROTO_TCP, unix.IPPROTO_UDP} {
			request, ports := flowFrame(v6, proto, tcpACK), 14+20
			want := tally.Count{Proto: proto, From: netip.MustParseAddr("10.2.1.1"), To: netip.MustParseAddr("10.2.1.99"), Port: 80}
			if v6 {
				want.From, want.To, ports = netip.MustParseAddr("fd00:1::1"), netip.MustParseAddr("fd00:1::99"), 14+40
			}
			if want.Bytes = flowBurst * flowPacket; proto == unix.IPPROTO_UDP {
				want.Events = flowBurst
			}
			for _, frame := range [][]byte{request, changed(request, ports, 0, 80, 0x80, 0)} {
				for _, known := range []bool{false, true} {
					skipped, got := r.skips(frame), tally.Count{Key: want.Key}
					list, err := h.Tally()
					for _, c := range list {
						if c.Key == want.Key {
							got.Events, got.Bytes = got.Events+c.Events, got.Bytes+c.Bytes
						}
					}
					if err != nil || got != want || skipped != known {
						t.Errorf("counted %v, %v, want %v; frames skip the bridge: %v, want %v", list, err, want, skipped, known)
					}
				}
				want.From, want.To, want.Events = want.To, want.From, 0 // the second frame is a reply
			}
		}
	}
	skipped, opened := r.skips(flowFrame(false, unix.IPPROTO_TCP, tcpSYN)), uint64(0)
	list, err := h.Tally()
	for _, c := range list {
		opened += c.Events
	}
	if err != nil || !skipped || opened != flowBurst {
		t.Errorf("counted %v, %v for %d connections; they skip the bridge: %v", list, err, flowBurst, skipped)
	}
	h.CountTraffic(false)
	if seen, err := nft.Inspect(h.ns.NS, nft.Table{Family: nft.FamilyBridge, Name: "weave-flows"}); err != nil || seen.Exists {
		t.Errorf("the table is left: %v, %v", seen, err)
	}
}

// A port scan is sampled, and hides no denial of another client. Denials outlast their policy.
func TestDenialsOfAScan(t *testing.T) {
	const ports = 3 * tally.Size
	h := host(t)
	r := flowRigWith(t, h, false)
	must(t, h.SetPolicy(&runtime.Policy{Allow: true, Sides: []runtime.Side{{Any: true}}, Members: [][]netip.Addr{nil}, Rules: []runtime.PolicyRule{{Text: "deny"}}}))
	probe := flowFrame(false, unix.IPPROTO_TCP, tcpSYN)
	for port := range ports {
		must(t, r.from.Send(r.link, changed(probe, 36, byte(port>>8), byte(port))))
	}
	r.arrives(changed(probe, 29, 7)) // from 10.2.1.7
	must(t, h.SetPolicy(nil))
	list, err := h.Tally()
	has := func(kind tally.Kind, from string) bool {
		return slices.ContainsFunc(list, func(c tally.Count) bool { return c.Kind == kind && c.From.String() == from })
	}
	if err != nil || len(list) < tally.Burst || len(list) >= tally.Size || !has(tally.Missed, "10.2.1.1") || !has(tally.Denied, "10.2.1.7") {
		t.Errorf("%d counts, %v; want a sample of the scan, its missed packets and the other client", len(list), err)
	}
}

// A flood of connections is estimated from a sample while it lasts. Its client's other flows stay exact.
func TestTallyOfAFlood(t *testing.T) {
	h := host(t)
	r := flowRigWith(t, h, false)
	h.CountTraffic(true)
	for v6, at := range map[bool]int{false: 14 + 20, true: 14 + 40} {
		syn := flowFrame(v6, unix.IPPROTO_TCP, tcpSYN)
		sampled := func(connections int) (is bool) {
			for port := range connections {
				must(t, r.from.Send(r.link, changed(changed(syn, at, 0x80|byte(port>>8), byte(port)), 5, 1))) // to its own MAC: the bridge drops it
			}
			r.arrives(changed(syn, at, 0x80, 2, 0, 81))
			list, err := h.Tally()
			byPort := map[uint16]int{}
			for _, c := range list {
				byPort[c.Port] += int(c.Events)
				is = is || c.Kind == tally.Missed
			}
			if err != nil || byPort[80] != connections || byPort[81] != 1 {
				t.Fatalf("counted %v, %v; want %d connections to port 80 and one to 81", list, err, connections)
			}
			return is
		}
		until(t, "the flood is sampled", func() bool { return sampled(512) })
		if sampled(0); sampled(3) {
			t.Error("the flow is still sampled")
		}
	}
}
