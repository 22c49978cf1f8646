package netlink

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

const (
	flowPacket = 200 // length of the tests' IP packets; the kernel sends none like it
	flowBurst  = 100

	tcpFIN, tcpSYN, tcpRST, tcpACK = 0x01, 0x02, 0x04, 0x10
)

// crossingTable has the name of one of weave's tables, because the cache steps aside for another program's counter.
var crossingTable = nft.Table{Family: nft.FamilyBridge, Name: "weave-egress"}

// countCrossings returns a function that reports how many of the tests' packets have entered a bridge since its last call.
func countCrossings(t *testing.T, h *Host) func() int {
	t.Helper()
	b := crossingTable.Batch()
	b.AddTable()
	b.AddCounter("frames")
	b.AddBaseChain("in", nft.Hook{Num: nft.Prerouting, Priority: nft.PriorityFirst - 1})
	b.Rule("in", nft.MetaIs(unix.NFT_META_LEN, nft.Native32(flowPacket)...), nft.CountIn("frames"))
	must(t, nft.Commit(h.ns.NS, b))
	ns := inside(t, h.Namespace()) // outlives the Host
	var last uint64
	return func() int {
		t.Helper()
		counters, err := nft.Counters(ns.NS, crossingTable)
		must(t, err)
		n := counters["frames"].Packets - last
		last += n
		return int(n)
	}
}

// flowRig has three containers in the flow cache. The first sends, and the second receives.
type flowRig struct {
	t       *testing.T
	host    *Host
	wanted  []runtime.Attachment
	from    *namespace
	link    int
	fd      int
	crossed func() int
}

func newFlowRig(t *testing.T, h *Host) *flowRig {
	t.Helper()
	return flowRigWith(t, h, true)
}

func flowRigWith(t *testing.T, h *Host, cached bool) *flowRig {
	t.Helper()
	r := &flowRig{t: t, host: h, crossed: countCrossings(t, h)}
	expose(t, h, nil)
	for i := range byte(3) {
		a := attachment(resolved(t, h, newNamespace(t)), fmt.Sprintf("10.2.1.%d/24", i+1))
		a.MAC, a.Cached = runtime.MAC{2, 0, 0, 0, 0, i + 1}, cached
		attach(t, h, a)
		r.wanted = append(r.wanted, a)
	}
	if errors.Is(h.flows.refused, unix.EINVAL) {
		skip.Because(t, h.flows.refused)
	}
	must(t, h.flows.refused)
	r.from = inside(t, r.wanted[0].Target.Path)
	link, err := r.from.LinkByName(runtime.InnerOf(h.segment))
	must(t, err)
	r.link = link.Attrs().Index
	r.fd = listenPackets(t, inside(t, r.wanted[1].Target.Path), runtime.InnerOf(h.segment))
	return r
}

// flowFrame returns a frame from the rig's first container to its second. It is for an address that nobody has, so nothing replies.
func flowFrame(v6 bool, proto, flags byte) []byte {
	f := []byte{2, 0, 0, 0, 0, 2, 2, 0, 0, 0, 0, 1}
	if v6 {
		f = append(f, 0x86, 0xdd, 0x60, 0, 0, 0, 0, flowPacket-40, proto, 64)
		f = slices.Concat(f, netip.MustParseAddr("fd00:1::1").AsSlice(), netip.MustParseAddr("fd00:1::99").AsSlice())
	} else {
		f = append(f, 0x08, 0, 0x45, 0, 0, flowPacket, 0, 0, 0x40, 0, 64, proto, 0, 0, 10, 2, 1, 1, 10, 2, 1, 99)
	}
	f = append(f, 0x80, 0, 0, 80, 0, 0, 0, 0, 0, 0, 0, 0, 0x50, flags)
	return changed(append(f, make([]byte, 14+flowPacket-len(f))...), 0)
}

// changed returns a copy of a frame with other bytes at an offset, and with the right checksum if it is IPv4.
func changed(frame []byte, at int, to ...byte) []byte {
	f := slices.Clone(frame)
	if copy(f[at:], to); f[12] == 0x08 {
		f[24], f[25] = 0, 0
		binary.BigEndian.PutUint16(f[24:], checksum(f[14:][:4*int(f[14]&0x0f)]))
	}
	return f
}

// arrives sends a frame and reports whether it has arrived unchanged. A marker follows it.
func (r *flowRig) arrives(frame []byte) bool {
	r.t.Helper()
	must(r.t, r.from.Send(r.link, frame))
	marker := append(slices.Clone(flowFrame(false, 0, 0)[:12]), append([]byte{0x88, 0xb5}, make([]byte, 46)...)...)
	must(r.t, r.from.Send(r.link, marker))
	buf, arrived := make([]byte, 2000), false
	for {
		n, err := readPacket(r.fd, buf)
		must(r.t, err)
		if bytes.Equal(buf[:n], marker) {
			return arrived
		}
		arrived = arrived || n == 14+flowPacket && bytes.HasSuffix(frame, buf[14:n])
	}
}

// skips sends a burst of one frame, and reports whether any has skipped the bridge. All must arrive.
func (r *flowRig) skips(frame []byte) bool {
	r.t.Helper()
	r.crossed()
	for i := range flowBurst {
		if frame[12] == 0x08 {
			frame = changed(frame, 19, byte(i)) // the ID
		}
		if !r.arrives(frame) {
			r.t.Fatalf("frame %d did not arrive: %x", i, frame)
		}
	}
	return r.crossed() < flowBurst
}

// until repeats a check until it succeeds.
func until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(timeout); !ok(); {
		if time.Now().After(end) {
			t.Fatal(what)
		}
	}
}

// Only plain TCP and UDP for a known container skips the bridge, and all frames arrive.
func TestFlowsThatSkipTheBridge(t *testing.T) {
	r := newFlowRig(t, host(t))
	udp4, udp6 := flowFrame(false, unix.IPPROTO_UDP, 0), flowFrame(true, unix.IPPROTO_UDP, 0)
	for _, c := range []struct {
		name  string
		frame []byte
		skips bool
	}{
		{"UDP", udp4, true},
		{"UDP over IPv6", udp6, true},
		{"TCP", flowFrame(false, unix.IPPROTO_TCP, tcpACK), true},
		{"TCP over IPv6", flowFrame(true, unix.IPPROTO_TCP, tcpACK), true},
		{"ICMP", flowFrame(false, unix.IPPROTO_ICMP, 0), false},
		{"ICMPv6", flowFrame(true, unix.IPPROTO_ICMPV6, 0), false},
		{"first fragment", changed(udp4, 20, 0x20, 0), false},
		{"later fragment", changed(udp4, 20, 0, 1), false},
		{"IP options", changed(changed(udp4, 34, 1, 1, 1, 0), 14, 0x46), false},
		{"extension header", changed(udp6, 20, unix.IPPROTO_DSTOPTS), false},
		{"VLAN", slices.Concat(udp4[:12], []byte{0x81, 0, 0, 5}, udp4[12:]), false},
		{"link-local", changed(udp4, 30, 169, 254), false},
		{"to link-local IPv6", changed(udp6, 38, 0xfe, 0x80), false},
		{"from link-local IPv6", changed(udp6, 22, 0xfe, 0xbf), false},
		{"broadcast", changed(udp4, 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff), false},
		{"flooded", changed(udp4, 5, 0xee), false},
	} {
		if got := r.skips(c.frame); got != c.skips {
			t.Errorf("%s skips the bridge: %v, want %v", c.name, got, c.skips)
		}
	}
}

// portRule returns another program's table, which drops UDP to a port.
func portRule(port uint16) *nft.Batch {
	b := nft.Table{Family: nft.FamilyBridge, Name: "theirs"}.Batch()
	b.AddTable()
	b.AddBaseChain("out", nft.Hook{Num: nft.Postrouting})
	b.Rule("out", nft.Proto(unix.IPPROTO_UDP), nft.DestPort(port), nft.Drop())
	return b
}

// allowAll is a policy that denies nothing.
func allowAll() *runtime.Policy { return &runtime.Policy{Allow: true} }

// The rules see as many segments of short connections as they need: hardly any, each SYN, or also each FIN and RST.
func TestFlowsOfShortConnections(t *testing.T) {
	h := segmentedHost(t, newNamespace(t), t.TempDir())
	for _, r := range []*flowRig{newFlowRig(t, h), newFlowRig(t, segment(t, h, 7))} {
		port := byte(0)
		crosses := func(when, want string) {
			t.Helper()
			for _, v6 := range []bool{false, true} {
				at, got := map[bool]int{false: 35, true: 55}[v6], ""
				for end := time.Now().Add(timeout); got != want && time.Now().Before(end); { // a lease may end on the way
					got, port = "", port+1
					r.arrives(flowFrame(v6, unix.IPPROTO_TCP, tcpACK))
					for i, flags := range []byte{tcpSYN, tcpACK, tcpACK, tcpSYN, tcpFIN | tcpACK, tcpRST} {
						r.crossed()
						if !r.arrives(changed(flowFrame(v6, unix.IPPROTO_TCP, flags), at, port|1)) {
							t.Fatalf("%s: segment %d is lost", when, i)
						}
						got += fmt.Sprint(r.crossed())
					}
				}
				if got != want {
					t.Errorf("%s: of SYN, ACK, ACK, SYN, FIN and RST %s cross the bridge, want %s", when, got, want)
				}
			}
		}
		crosses("without rules", "000000")
		setPolicy(t, h, allowAll())
		crosses("with a policy", "100111")
		setPolicy(t, h, nil)
		crosses("after the policy", "000000")
		must(t, nft.Commit(r.host.ns.NS, portRule(9)))
		must(t, r.host.repairAllRules())
		crosses("with a rule for a port", "100100")
	}
}

// The policy of an earlier daemon stays in force until the next one replaces it.
func TestFlowsUnderEarlierPolicy(t *testing.T) {
	h, err := Open(Config{MAC: bridgeMAC, Namespace: newNamespace(t)}, nil)
	must(t, err)
	must(t, errors.Join(h.EnsureBridge(), h.SetPolicy(allowAll())))
	h.Close()
	h, err = Open(h.cfg, nil)
	must(t, err)
	t.Cleanup(h.Close)
	if r := newFlowRig(t, h); r.skips(flowFrame(false, unix.IPPROTO_TCP, tcpSYN)) {
		t.Error("a SYN skips the policy")
	}
}

// A frame that differs from a cached flow in any address or protocol, or comes from another port, crosses the bridge and its rules. So does
// one with other ports, if a rule reads them.
func TestFlowsAreExact(t *testing.T) {
	r := newFlowRig(t, host(t))
	flowsAreExact(t, r, 0)
	must(t, nft.Commit(r.host.ns.NS, portRule(9)))
	must(t, r.host.repairAllRules())
	flowsAreExact(t, r, 4)
}

// flowsAreExact changes each byte of the headers, with so many bytes of the ports.
func flowsAreExact(t *testing.T, r *flowRig, ports int) {
	for v6, varying := range map[bool][]int{false: {16, 17, 18, 19, 24, 25}, true: {16, 17, 18, 19}} {
		flow, end := flowFrame(v6, unix.IPPROTO_UDP, 0), map[bool]int{false: 34, true: 54}[v6]+ports
		for at := range end {
			if slices.Contains(varying, at) {
				continue
			}
			must(t, r.from.Send(r.link, flow))
			r.crossed()
			must(t, r.from.Send(r.link, changed(flow, at, flow[at]^2)))
			until(t, fmt.Sprintf("a frame with another byte %d has skipped the bridge: %x", at, flow), func() bool { return r.crossed() == 1 })
		}
		third := inside(t, r.wanted[2].Target.Path)
		link, err := third.LinkByName(runtime.Inner)
		must(t, err)
		must(t, r.from.Send(r.link, flow))
		r.crossed()
		must(t, third.Send(link.Attrs().Index, flow))
		until(t, "another container has used the flow", func() bool { return r.crossed() == 1 })
	}
}

// A new rule ends a flow that never pauses, and a flow that the rules drop is never cached.
func TestFlowsObeyRules(t *testing.T) {
	r := newFlowRig(t, host(t))
	flow := flowFrame(false, unix.IPPROTO_UDP, 0)
	if !r.skips(flow) {
		t.Fatal("the flow is not cached")
	}
	committed := make(chan error, 1)
	go func() { committed <- nft.Commit(r.host.ns.NS, portRule(80)) }()
	until(t, "the flow outlives the rule that drops it", func() bool { return !r.arrives(flow) })
	must(t, <-committed)
	must(t, r.host.repairAllRules())
	if !r.skips(changed(flow, 37, 81)) {
		t.Error("a flow to another port is not cached")
	}
	for range flowBurst {
		if r.arrives(flow) {
			t.Fatal("a dropped flow has come back")
		}
	}
}

// The cache is off while the bridge is promiscuous, while the host tracks bridged packets, and while no daemon runs.
func TestFlowsSwitch(t *testing.T) {
	h, err := Open(Config{MAC: bridgeMAC, Namespace: newNamespace(t)}, nil)
	must(t, err)
	must(t, h.EnsureBridge())
	r := newFlowRig(t, h)
	flow := flowFrame(false, unix.IPPROTO_UDP, 0)
	is := func(want bool, when string) {
		t.Helper()
		_, err := h.Restore(t.Context(), nil)
		if must(t, err); r.skips(flow) != want {
			t.Errorf("%s: the flow skips the bridge: %v", when, !want)
		}
	}
	bridge, err := h.ns.LinkByName(h.cfg.Bridge)
	must(t, err)
	must(t, h.ns.SetPromiscOn(bridge))
	is(false, "promiscuous")
	must(t, h.ns.SetPromiscOff(bridge))
	is(true, "no longer promiscuous")

	expose(t, h, nil, "10.2.1.9/24")
	is(true, "exposed")
	_, err = h.Expose([]runtime.Exposure{{Prefix: netip.MustParsePrefix("10.2.1.9/24")}}, nil)
	if must(t, err); r.skips(flow) {
		t.Error("exposed without masquerading: the flow skips the bridge")
	}
	expose(t, h, exposures("10.2.1.9/24"))
	is(true, "no longer exposed")

	next, err := Open(h.cfg, slog.New(slog.NewTextHandler(t.Output(), nil)))
	must(t, err)
	t.Cleanup(next.Close)
	h.Close()
	until(t, "the cache outlives its Host", func() bool { return !r.skips(flow) })
	_, err = next.Reconcile(t.Context(), r.wanted)
	must(t, err)
	if expose(t, next, nil); !r.skips(flow) {
		t.Error("the next Host has no cache")
	}
}

// A segment has a cache of its own.
func TestFlowsInSegment(t *testing.T) {
	r := newFlowRig(t, segment(t, segmentedHost(t, newNamespace(t), t.TempDir()), 7))
	if !r.skips(flowFrame(false, unix.IPPROTO_UDP, 0)) {
		t.Error("the flow is not cached")
	}
}

// A flow on the kernel path skips the bridges of both hosts.
func TestFlowsAcrossHosts(t *testing.T) {
	s := pair(t)
	var crossed [2]func() int
	for i, at := range s {
		a := attachment(resolved(t, at.Host, at.path), fmt.Sprintf("10.2.1.%d/24", i+1))
		a.Cached, crossed[i] = true, countCrossings(t, at.Host)
		attach(t, at.Host, a)
		expose(t, at.Host, nil)
	}
	if onPath(t, s, false); !crosses(t, s[0], s[1], "10.2.1.2", timeout) {
		t.Fatal("nothing crosses")
	}
	in, out := listenUDP(t, s[1].in, "0.0.0.0"), listenUDP(t, s[0].in, "0.0.0.0")
	buf := make([]byte, flowPacket-28)
	for range flowBurst {
		_, err := out.WriteToUDP(buf, &net.UDPAddr{IP: net.IPv4(10, 2, 1, 2), Port: 7000})
		must(t, err)
		_, _, err = in.ReadFromUDP(make([]byte, flowPacket))
		must(t, err)
	}
	for i := range s {
		if n := crossed[i](); n == flowBurst {
			t.Errorf("%d of %d datagrams crossed the bridge of host %d", n, flowBurst, i+1)
		}
	}
}
