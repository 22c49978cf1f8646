package wire

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func splitAll(packet []byte, mtu int) (frames [][]byte, fault Fault) {
	fault = Split(bytes.Clone(packet), mtu, func(frame []byte) { frames = append(frames, bytes.Clone(frame)) })
	return frames, fault
}

func TestSplitMatchesOracle(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		packet, mtu := draw(t), rapid.IntRange(576, 1500).Draw(t, "mtu")
		_, ip := networkHeader(packet[VnetLen:])
		got, fault := splitAll(packet, mtu)
		if want := wanted(t, packet, mtu+ip+segmentLen); fault != FaultNone || !slices.EqualFunc(got, want, bytes.Equal) {
			t.Fatalf("%d frames and %v, want %d frames", len(got), fault, len(want))
		}
	})
}

// merge passes IP packets through a Merger.
func merge(ips [][]byte) (packets [][]byte) {
	var m Merger
	for i, ip := range ips {
		if i > 0 && m.Extend(ip) {
			continue
		}
		if i > 0 {
			packets = append(packets, bytes.Clone(m.Take()))
		}
		m.Start(ip)
	}
	return append(packets, bytes.Clone(m.Take()))
}

// stockPackets returns the IP packets that a stock client sends for a super-frame.
func stockPackets(d traffic) (ips [][]byte) {
	frames, _ := oracle(d.build(), 0)
	for _, f := range frames {
		ips = append(ips, f[EthernetLen:])
	}
	return ips
}

// anonymous returns an IP packet without the fields that merging renumbers: IPv4's identification and checksum.
func anonymous(ip []byte) []byte {
	if ip = bytes.Clone(ip); ip[0]>>4 == 4 {
		ip[4], ip[5], ip[10], ip[11] = 0, 0, 0, 0
	}
	return ip
}

// Whatever is lost, reordered or corrupted on the way, the receiver's kernel sees the packets that arrived.
func TestMergerKeepsPackets(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var ips [][]byte
		for range rapid.IntRange(1, 3).Draw(t, "bursts") {
			ips = append(ips, stockPackets(traffic{
				proto: rapid.SampledFrom([]string{"tcp4", "tcp6", "udp4"}).Draw(t, "proto"), super: true, gsoSize: 1200,
				tcpFlags: 0x10 | rapid.SampledFrom([]byte{0, 8, 1, 0x80}).Draw(t, "flags"), tcpExtra: 4 * rapid.IntRange(0, 3).Draw(t, "options"),
				payload: rapid.IntRange(1, 65000).Draw(t, "payload"), seed: rapid.Uint64Range(0, 1).Draw(t, "seed"),
			})...)
		}
		for range rapid.IntRange(0, 3).Draw(t, "faults") {
			i, k := rapid.IntRange(0, len(ips)-1).Draw(t, "i"), rapid.IntRange(0, len(ips)-1).Draw(t, "k")
			if rapid.Bool().Draw(t, "corrupt") {
				ips[i][rapid.IntRange(8, len(ips[i])-1).Draw(t, "byte")] ^= 1 << rapid.IntRange(0, 7).Draw(t, "bit")
			} else {
				ips[i], ips[k] = ips[k], ips[i]
			}
		}
		var got [][]byte
		for _, packet := range merge(ips) {
			frames, err := oracle(packet, 0)
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, frames...)
		}
		if !slices.EqualFunc(got, ips, func(frame, ip []byte) bool { return bytes.Equal(anonymous(frame[EthernetLen:]), anonymous(ip)) }) {
			t.Fatalf("%d packets became %d other ones", len(ips), len(got))
		}
	})
}

func TestMergerJoinsAStream(t *testing.T) {
	for _, proto := range []string{"tcp4", "tcp6"} {
		ips := stockPackets(traffic{proto: proto, super: true, gsoSize: 1200, tcpFlags: 0x18, tcpExtra: 12, payload: 60001})
		if got := merge(ips); len(got) != 1 || SegmentLen(got[0]) != 1200 {
			t.Errorf("%s: %d segments became %d packets", proto, len(ips), len(got))
		}
	}
}

func TestCutIP(t *testing.T) {
	for _, proto := range []string{"udp4", "udp6"} {
		ip := stockPackets(traffic{proto: proto, payload: 5})[0]
		if got, ok := CutIP(append(bytes.Clone(ip), 0, 0, 0)); !ok || !bytes.Equal(got, ip) {
			t.Errorf("%s with padding: %x, %v", proto, got, ok)
		}
		if _, ok := CutIP(ip[:len(ip)-1]); ok {
			t.Errorf("%s: a truncated packet was accepted", proto)
		}
	}
	short := stockPackets(traffic{proto: "udp4", options: 40, payload: 5})[0]
	binary.BigEndian.PutUint16(short[2:], 30)
	if _, ok := CutIP(short); ok {
		t.Error("a packet that ends in its header was accepted")
	}
}

func FuzzStock(f *testing.F) {
	d := traffic{proto: "tcp4", super: true, gsoSize: 100, tcpFlags: 0x10, payload: 200}
	f.Add(stockPackets(d)[0], stockPackets(d)[1])
	f.Add(d.build(), []byte{})
	f.Fuzz(func(t *testing.T, a, b []byte) {
		splitAll(a, 1280)
		first, okA := CutIP(a)
		second, okB := CutIP(b)
		if !okA || !okB {
			return
		}
		for _, packet := range merge([][]byte{first, second}) {
			if _, fault := splitAll(packet, maxIP); fault != FaultNone {
				t.Errorf("a merged packet is invalid: %v", fault)
			}
		}
	})
}
