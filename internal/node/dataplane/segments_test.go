package dataplane

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/peer"
	"weave.example/weave/peer/wire"
	"weave.example/weave/stack"
	"weave.example/weave/tun/tuntest"
)

// station is a container in a segment.
type station struct {
	side    int
	segment stack.SegmentID
	end     *tuntest.End
	heard   map[string]bool // the senders that it has heard
}

// heads are the bytes that may follow a frame's addresses: EtherTypes that matter to a switch, and tags that name segments.
var heads = [][]byte{
	{0x08, 0x06, 0, 1, 8, 0, 6, 4, 0, 1},
	{0x08, 0x00, 0x45},
	{0x86, 0xdd, 0x60},
	{0x88, 0xb5},
	{0x88, 0xa8, 0, 1, 0x08, 0x00},
	{0x88, 0xa8, 0, 2, 0x88, 0xa8, 0, 1, 0x08, 0x06},
	{0x81, 0x00, 0, 2, 0x08, 0x00},
	{0x00, 0x26, 0x42, 0x42, 0x03},
}

// frameFrom returns a frame from the station. Its last byte names the segment.
func (s *station) frameFrom(to byte, head []byte, text string) []byte {
	f := frame(to, byte(s.side+1), nil)
	f = append(append(f[:12], head...), make([]byte, 60)...)
	return append(append(f, text...), byte(s.segment))
}

// Segments stay separate between hosts, whatever their stations send.
// A segment on which two hosts have not agreed is closed in both directions, even if only one of them knows. This holds in a full mesh and in
// a sparse one.
func TestSegmentsStayApartBetweenHosts(t *testing.T) {
	for _, sparse := range []bool{false, true} {
		for _, last := range []string{"alike", "disputing"} {
			t.Run(fmt.Sprintf("sparse=%v,%s", sparse, last), func(t *testing.T) { segmentsStayApart(t, sparse, last == "disputing") })
		}
	}
}

func segmentsStayApart(t *testing.T, sparse, disputing bool) {
	c := newCrew(t, 3)
	var all []*station
	for i, s := range c.sides {
		all = append(all, &station{side: i, end: c.taps[i]})
		for _, id := range []stack.SegmentID{1, 2} {
			user, tap := tuntest.Pipe(4096)
			if !s.dp.AddNext(&datapath.LocalPort{Segment: id, Queues: []datapath.TapQueue{tap}}) {
				t.Fatal("no port is free")
			}
			all = append(all, &station{side: i, segment: id, end: user})
		}
	}
	var views []desired
	for i := range c.sides {
		var peers []neighbour
		var disputed []uint16
		agreed := map[peer.Name][]uint16{}
		for k := range c.sides {
			if i != k {
				n := c.linked(k)
				agreed[n.name] = []uint16{1, 2}
				if i == 2 && disputing {
					agreed[n.name] = []uint16{1}
					disputed = []uint16{2}
				}
				peers = append(peers, n)
			}
		}
		c.sides[i].sessions.Agree(agreed, disputed)
		w := desiredFor(peers...)
		w.sparse = sparse
		views = append(views, w)
	}
	c.wants(views...)

	hears := func(to, from *station) bool {
		if disputing && to.segment == 2 && (to.side == 2 || from.side == 2) {
			return false
		}
		return to != from && to.segment == from.segment
	}
	want := map[*station]int{}
	for _, to := range all {
		for _, from := range all {
			if hears(to, from) {
				want[to]++
			}
		}
	}
	buf, patience := make([]byte, wire.MaxPacket), 500*time.Millisecond
	for round, until := 0, time.Now().Add(time.Minute); ; round++ {
		for _, from := range all {
			from.heard = map[string]bool{}
		}
		for _, from := range all {
			for _, to := range []byte{0xff, 1, 2, 3, 9} {
				for _, head := range heads {
					if err := from.end.WriteFrame(from.frameFrom(to, head, "")); err != nil {
						t.Fatal(err)
					}
				}
			}
			_ = from.end.WriteFrame(from.frameFrom(0xff, heads[3], fmt.Sprintf("end of %d", round)))
		}
		complete := true
		for pause := time.Now().Add(patience); ; awaitFrame(t, all, pause) {
			complete = true
			for _, to := range all {
				to.take(t, buf, all, hears, fmt.Appendf(nil, "end of %d", round))
				complete = complete && len(to.heard) == want[to]
			}
			if complete || time.Now().After(pause) {
				break
			}
		}
		if complete && round > 1 { // the first rounds learn addresses and create sessions
			break
		}
		if complete {
			continue
		}
		patience *= 2 // on a slow machine, each round would otherwise queue behind the last
		if time.Now().After(until) {
			for _, to := range all {
				t.Errorf("host %d, segment %d heard %d of %d stations", to.side, to.segment, len(to.heard), want[to])
			}
			t.FailNow()
		}
	}
	if n := c.sides[2].dp.Counters.Faults[wire.FaultKind].Load(); n != 0 {
		t.Errorf("%d plaintexts of a kind that the peer does not know", n)
	}
}

// awaitFrame blocks until a station has a frame, at most until the deadline. It may return early.
func awaitFrame(t *testing.T, all []*station, deadline time.Time) {
	t.Helper()
	var fds []unix.PollFd
	for _, s := range all {
		if err := s.end.Control(func(fd uintptr) { fds = append(fds, unix.PollFd{Fd: int32(fd), Events: unix.POLLIN}) }); err != nil {
			t.Fatal(err)
		}
	}
	_, _ = unix.Poll(fds, max(int(time.Until(deadline).Milliseconds()), 1))
}

// take checks the frames that a station has received.
func (s *station) take(t *testing.T, buf []byte, all []*station, hears func(to, from *station) bool, last []byte) {
	t.Helper()
	for {
		n, err := s.end.TryRead(buf)
		if err != nil {
			t.Fatal(err)
		}
		if n == 0 {
			return
		}
		f := buf[wire.VnetLen:n]
		from := -1
		for i, other := range all {
			if other.side == int(f[11])-1 && other.segment == stack.SegmentID(f[len(f)-1]) {
				from = i
			}
		}
		if from < 0 || !hears(s, all[from]) {
			t.Fatalf("host %d, segment %d got what it must not see: %x", s.side, s.segment, f)
		}
		if bytes.Equal(f[len(f)-1-len(last):len(f)-1], last) {
			s.heard[fmt.Sprint(from)] = true
		}
	}
}

// A super-frame crosses in a segment as it does on the default network.
func TestSuperFrameCrossesInSegment(t *testing.T) {
	c := newCrew(t, 2)
	var ends []*tuntest.End
	for _, s := range c.sides {
		user, tap := tuntest.Pipe(4096)
		s.dp.AddNext(&datapath.LocalPort{Segment: stack.LastSegment, Queues: []datapath.TapQueue{tap}})
		ends = append(ends, user)
	}
	a, b := c.linked(0), c.linked(1)
	for _, s := range c.sides {
		s.sessions.Agree(map[peer.Name][]uint16{a.name: {uint16(stack.LastSegment)}, b.name: {uint16(stack.LastSegment)}}, nil)
	}
	c.wants(desiredFor(b), desiredFor(a))
	c.taps = ends
	c.awaits(1, func() []byte { return c.send(0, -1, []byte("hello, everybody, and whoever else is in the segment")) })
	const head = wire.VnetLen + 54
	want, got := superFrame(60000, 1), []byte{}
	if err := ends[0].WriteV([][]byte{want}); err != nil {
		t.Fatal(err)
	}
	for len(got) < len(want)-head {
		if p := read(t, ends[1]); p[wire.VnetLen+12] == 8 { // or one more hello
			got = append(got, p[head:]...)
		}
	}
	if !bytes.Equal(got, want[head:]) {
		t.Fatal("the payload differs")
	}
}
