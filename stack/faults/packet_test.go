package faults

import (
	"bytes"
	"fmt"
	"math/bits"
	"net/netip"
	"slices"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip/header"
)

// segment returns a TCP segment from port 0 of a switch to port 1.
func segment(v6 bool, fields header.TCPFields) []byte {
	src, dst, kind := "10.0.0.1", "10.0.0.2", []byte{8, 0}
	if v6 {
		src, dst, kind = "fd00::1", "fd00::2", []byte{0x86, 0xdd}
	}
	ip := netip.MustParseAddr
	from, to := address(0), address(1)
	return tcpFrame(slices.Concat(to[:], from[:], kind), ip(src), ip(dst), fields)
}

// pair returns a switch with two ports, and the frames that each has got.
func pair(seed uint64, changes ...Change) (*Switch, *[2][][]byte) {
	var got [2][][]byte
	s := NewSwitch(2, seed, func(port int, frame []byte) { got[port] = append(got[port], slices.Clone(frame)) })
	for i := range changes {
		changes[i].To = 1
	}
	s.Apply(epoch, changes...)
	return s, &got
}

func TestMatch(t *testing.T) {
	for _, v6 := range []bool{false, true} {
		frame := segment(v6, header.TCPFields{SrcPort: 4000, DstPort: 80})
		for m, want := range map[Match]bool{
			{Protocol: TCP}: true, {Port: 80}: true, {TCP, 4000}: true, {Protocol: UDP}: false, {UDP, 80}: false, {Port: 81}: false, {Protocol: ICMP}: false,
		} {
			s, got := pair(1, Change{Match: m, Cut: true})
			if s.Send(epoch, 0, frame); (len(got[1]) == 0) != want {
				t.Errorf("IPv6 %v: a cut of %v passed %d frames", v6, m, len(got[1]))
			}
		}
	}
}

// The delays of all links that select a frame add up, other frames overtake it, and a cut of any of these links reaches it on its way.
func TestLinksAddUp(t *testing.T) {
	web, other := segment(false, header.TCPFields{DstPort: 80}), segment(false, header.TCPFields{DstPort: 22})
	slow := []Change{{Delay: ms}, {Port: 80, Delay: 10 * ms}, {Protocol: TCP, Delay: 2 * ms}}
	s, got := pair(1, slow...)
	s.Send(epoch, 0, web)
	s.Send(epoch, 0, other)
	var arrivals []time.Duration
	for due, ok := s.Deadline(); ok; due, ok = s.Deadline() {
		if s.Advance(due); len(got[1]) > len(arrivals) {
			arrivals = append(arrivals, due.Sub(epoch))
		}
	}
	if fmt.Sprint(arrivals) != "[3ms 13ms]" || !bytes.Equal(got[1][1], web) {
		t.Errorf("frames arrived after %v", arrivals)
	}
	for _, cut := range slow {
		s, _ := pair(1, slow...)
		s.Send(epoch, 0, web)
		cut.Cut = true
		if s.Apply(epoch, cut); s.heldBytes != 0 {
			t.Errorf("a frame outlives a cut of %v", cut.Match)
		}
	}
}

func TestReset(t *testing.T) {
	for _, v6 := range []bool{false, true} {
		for flags, want := range map[header.TCPFlags]string{
			header.TCPFlagAck: "80>4000   R      seq 9 ack 0, 4000>80   R      seq 5 ack 0, ",
			header.TCPFlagSyn: "80>4000   R A    seq 0 ack 6, 4000>80   R      seq 5 ack 0, ",
			header.TCPFlagRst: "4000>80   R      seq 5 ack 9, ",
		} {
			s, got := pair(1, Change{Reset: 1})
			s.Send(epoch, 0, segment(v6, header.TCPFields{SrcPort: 4000, DstPort: 80, SeqNum: 5, AckNum: 9, Flags: flags}))
			var text string
			for _, frame := range slices.Concat(got[0], got[1]) {
				tcp := header.TCP(parse(frame).transport)
				text += fmt.Sprintf("%d>%d %v seq %d ack %d, ", tcp.SourcePort(), tcp.DestinationPort(), tcp.Flags(), tcp.SequenceNumber(), tcp.AckNumber())
			}
			if text != want {
				t.Errorf("IPv6 %v, flags %v: got %q, want %q", v6, flags, text, want)
			}
		}
	}
}

// The seed repeats corruption and duplication, and neither changes which frames are lost.
func TestDamage(t *testing.T) {
	frame := segment(false, header.TCPFields{})
	run := func(seed uint64, f Faults) (Link, [][]byte) {
		s, got := pair(seed, Change{Faults: f})
		for range 1000 {
			s.Send(epoch, 0, frame)
		}
		return s.Links(0, 1)[0], got[1]
	}
	all := Faults{Loss: 0.5, Corrupt: 0.2, Duplicate: 0.1}
	link, got := run(1, all)
	onlyLoss, _ := run(1, Faults{Loss: 0.5})
	if link.Dropped != onlyLoss.Dropped || link.Corrupted < 70 || link.Corrupted > 130 || link.Duplicated < 30 || link.Duplicated > 70 ||
		len(got) != int(1000-link.Dropped.Loss+link.Duplicated) {
		t.Errorf("%d frames arrived, with the counters %+v", len(got), link)
	}
	_, again := run(1, all)
	if _, other := run(2, all); !slices.EqualFunc(got, again, bytes.Equal) || slices.EqualFunc(got, other, bytes.Equal) {
		t.Error("the seed does not decide the damage")
	}
	_, got = run(1, Faults{Corrupt: 1})
	for _, damaged := range got {
		flipped := 0
		for i := range frame {
			flipped += bits.OnesCount8(frame[i] ^ damaged[i])
		}
		if flipped != 1 || !bytes.HasPrefix(damaged, frame[:headerLen]) {
			t.Fatalf("%x became %x", frame, damaged)
		}
	}
}

func FuzzFrame(f *testing.F) {
	f.Add(segment(false, header.TCPFields{DstPort: 80}))
	f.Add(segment(true, header.TCPFields{DstPort: 80}))
	f.Fuzz(func(t *testing.T, frame []byte) {
		s, got := pair(1, Change{Port: 80, Corrupt: 1}, Change{Reset: 1})
		if s.Send(epoch, 0, frame); len(got[0]) > 1 || len(got[1]) > 1 {
			t.Errorf("one frame became %x", *got)
		}
	})
}
