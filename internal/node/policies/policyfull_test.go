package policies

import (
	"context"
	"encoding/binary"
	"net/netip"
	"slices"
	"testing"
	"time"

	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack/filter"
)

// tcpFrame is a TCP segment in a frame.
func tcpFrame(from, to *kernelEnd, src, dst string, sport, dport uint16, flags byte) []byte {
	b := make([]byte, 20)
	binary.BigEndian.PutUint16(b, sport)
	binary.BigEndian.PutUint16(b[2:], dport)
	b[12], b[13] = 0x50, flags
	return ipFrame(from, to, src, dst, 6, b)
}

func udpFrame(from, to *kernelEnd, src, dst string, sport, dport uint16) []byte {
	return ipFrame(from, to, src, dst, 17, []byte{byte(sport >> 8), byte(sport), byte(dport >> 8), byte(dport), 0, 8, 0, 0})
}

func ipFrame(from, to *kernelEnd, src, dst string, proto byte, body []byte) []byte {
	h := []byte{0x45, 0, 0, byte(20 + len(body)), 0, 1, 0, 0, 64, proto, 0, 0}
	h = slices.Concat(h, netip.MustParseAddr(src).AsSlice(), netip.MustParseAddr(dst).AsSlice())
	setChecksum(h)
	return slices.Concat(to.mac, from.mac, []byte{8, 0}, h, body)
}

// setChecksum completes an IPv4 header.
func setChecksum(h []byte) {
	clear(h[10:12])
	var sum uint32
	for i := 0; i < 20; i += 2 {
		sum += uint32(binary.BigEndian.Uint16(h[i:]))
	}
	binary.BigEndian.PutUint16(h[10:], ^uint16(sum+sum>>16))
}

// echoFrame is an ICMP echo request or reply in a frame.
func echoFrame(from, to *kernelEnd, src, dst string, kind byte) []byte {
	return ipFrame(from, to, src, dst, 1, []byte{kind, 0, 0, 0, 0, 7, 0, 1})
}

const (
	floodedSize = 4096 // of the flow table
	// The addresses of web, db and other.
	webIP, dbIP, otherIP = "10.0.0.1", "10.0.0.2", "10.0.0.3"
	synFlag, ackFlag     = 2, 0x10
)

// flooded is a bridge with a small flow table.
type flooded struct {
	t              *testing.T
	host           *netlink.Host
	web, db, other *kernelEnd
	sent           int
}

func openFlooded(t *testing.T, policy string) *flooded {
	h := openBridge(t, netlink.Config{PolicyFlows: floodedSize})
	b := &flooded{t: t, host: h, web: openEnd(t, h, webIP+"/24"), db: openEnd(t, h, dbIP+"/24"), other: openEnd(t, h, otherIP+"/24")}
	b.set(policy)
	return b
}

func (b *flooded) set(text string) {
	b.t.Helper()
	doc, err := filter.Parse(text)
	if err != nil {
		b.t.Fatal(err)
	}
	if err := b.host.SetPolicy(KernelPolicy(doc, filter.NewMembers(doc))); err != nil {
		b.t.Fatal(err)
	}
}

func (b *flooded) want(pass bool, what string, from, to *kernelEnd, frame []byte) {
	b.t.Helper()
	b.sent++
	if crosses(b.t, from, to, frame, b.sent) != pass {
		b.t.Errorf("%s: passes is %v", what, !pass)
	}
}

// When a flood fills the flow table, allowed flows still get replies, denied ones stay blocked, and the overflow is counted.
func TestMoreFlowsThanRoom(t *testing.T) {
	bridge := openFlooded(t, "allow 10.0.0.1 -> 10.0.0.2 tcp,udp 80\nallow 10.0.0.1 -> 10.0.0.2 icmp\ndefault deny\n")
	web := bridge.web
	db := bridge.db
	want := bridge.want
	const a, b = webIP, dbIP
	const syn, ack = synFlag, ackFlag
	want(true, "a connection while there is room", web, db, tcpFrame(web, db, a, b, 999, 80, syn))
	want(true, "its answer", db, web, tcpFrame(db, web, b, a, 80, 999, syn|ack))
	want(true, "what follows", web, db, tcpFrame(web, db, a, b, 999, 80, ack))
	for port := range floodedSize + 200 {
		want(true, "one of a flood", web, db, tcpFrame(web, db, a, b, uint16(10000+port), 80, syn))
	}
	want(true, "a connection without room", web, db, tcpFrame(web, db, a, b, 2000, 80, syn))
	want(true, "its answer", db, web, tcpFrame(db, web, b, a, 80, 2000, syn|ack))
	want(true, "what follows", web, db, tcpFrame(web, db, a, b, 2000, 80, ack))
	want(true, "an answer to that", db, web, tcpFrame(db, web, b, a, 80, 2000, ack))
	want(true, "an answer on the connection that was there before", db, web, tcpFrame(db, web, b, a, 80, 999, ack))
	want(true, "a reset", db, web, tcpFrame(db, web, b, a, 80, 2001, 4))
	want(false, "a connection the other way, from the port that was asked", db, web, tcpFrame(db, web, b, a, 80, 22, syn))
	want(false, "an answer from another port", db, web, tcpFrame(db, web, b, a, 81, 2000, ack))
	want(false, "an answer by UDP where nothing was asked so", db, web, udpFrame(db, web, b, a, 80, 2000))
	want(true, "UDP", web, db, udpFrame(web, db, a, b, 2000, 80))
	want(true, "its answer", db, web, udpFrame(db, web, b, a, 80, 2000))
	want(false, "a datagram to a service of the client", db, web, udpFrame(db, web, b, a, 80, 53))
	want(true, "UDP from an ephemeral port", web, db, udpFrame(web, db, a, b, 40000, 80))
	want(true, "its answer", db, web, udpFrame(db, web, b, a, 80, 40000))
	want(false, "a datagram to another ephemeral port", db, web, udpFrame(db, web, b, a, 80, 40001))
	want(true, "a ping", web, db, echoFrame(web, db, a, b, 8))
	want(true, "its answer", db, web, echoFrame(db, web, b, a, 0))
	want(false, "a ping the other way", db, web, echoFrame(db, web, b, a, 8))
	want(false, "another port", web, db, tcpFrame(web, db, a, b, 2000, 81, syn))
	counts, err := bridge.host.PolicyCounts()
	if err != nil || counts[filter.CountUntracked].Packets < 200 {
		t.Errorf("%d packets were counted as untracked: %v", counts[filter.CountUntracked].Packets, err)
	}
	bridge.set("deny 10.0.0.1 -> 10.0.0.2 tcp 80\nallow 10.0.0.1 -> 10.0.0.2 udp 80\nallow 10.0.0.1 -> 10.0.0.2 icmp\ndefault deny\n")
	want(true, "a ping after the change", web, db, echoFrame(web, db, a, b, 8))
	want(true, "its answer", db, web, echoFrame(db, web, b, a, 0))
	want(false, "an answer to what is not allowed any more", db, web, tcpFrame(db, web, b, a, 80, 2000, ack))
	want(false, "what follows of the connection of before", web, db, tcpFrame(web, db, a, b, 2000, 80, ack))
	want(true, "what still is", web, db, udpFrame(web, db, a, b, 2000, 80))
	want(true, "its answer", db, web, udpFrame(db, web, b, a, 80, 2000))
}

// A client that opens more flows than all sets hold takes no replies from another one. Its busy flow does not use up its own share.
func TestFloodSparesOtherClients(t *testing.T) {
	b := openFlooded(t, "allow * -> 10.0.0.2\ndefault deny\n")
	for port := range uint16(3 * floodedSize) {
		b.want(true, "a segment of a scan", b.web, b.db, tcpFrame(b.web, b.db, webIP, dbIP, 999, 1+port, synFlag))
		b.want(true, "a datagram of a scan", b.web, b.db, udpFrame(b.web, b.db, webIP, dbIP, 999, 1+port))
	}
	for range floodedSize {
		b.want(true, "a datagram of a stream", b.other, b.db, udpFrame(b.other, b.db, otherIP, dbIP, 40000, 443))
	}
	b.want(true, "a connection", b.other, b.db, tcpFrame(b.other, b.db, otherIP, dbIP, 40001, 80, synFlag))
	b.want(true, "its answer", b.db, b.other, tcpFrame(b.db, b.other, dbIP, otherIP, 80, 40001, synFlag|ackFlag))
	b.want(true, "a datagram", b.other, b.db, udpFrame(b.other, b.db, otherIP, dbIP, 40001, 53))
	b.want(true, "its answer", b.db, b.other, udpFrame(b.db, b.other, dbIP, otherIP, 53, 40001))
}

// A stream of fragmented datagrams goes on when it has filled their set, and a slow datagram from before still arrives.
func TestFragmentsFreeTheirRoom(t *testing.T) {
	b := openFlooded(t, "allow * -> 10.0.0.2\ndefault deny\n")
	const first, last = 0x2000, 1
	passes := func(id, offset uint16) bool {
		frame := udpFrame(b.web, b.db, webIP, dbIP, 999, 2049)
		binary.BigEndian.PutUint16(frame[18:], id)
		binary.BigEndian.PutUint16(frame[20:], offset)
		setChecksum(frame[14:34])
		b.sent++
		return crosses(t, b.web, b.db, frame, b.sent)
	}
	var id uint16
	next := func() bool {
		id++
		return passes(id, first) && passes(id, last)
	}
	for range 2 * floodedSize {
		if !next() {
			t.Fatalf("datagram %d does not pass", id)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), filter.FlowFragments*time.Second/2)
	defer cancel()
	if !wait.Until(ctx, 100*time.Millisecond, next) {
		t.Error("no further datagram passes")
	}
	if !passes(1, last) {
		t.Error("a late fragment of the first datagram does not pass")
	}
	if passes(id+1, last) {
		t.Error("a fragment passes without its first one")
	}
}
