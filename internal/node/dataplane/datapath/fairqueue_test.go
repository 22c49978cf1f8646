package datapath

import (
	"encoding/binary"
	"testing"
	"time"

	"pgregory.net/rapid"

	"weave.example/weave/peer/wire"
)

// packetOf returns a numbered packet, with a GSO header if super is set.
func packetOf(number uint32, bytes int, super bool) []byte {
	buf := make([]byte, wire.Headroom+wire.VnetLen+bytes)
	if super {
		buf[wire.Headroom+1] = 1 // VIRTIO_NET_HDR_GSO_TCPV4
	}
	binary.BigEndian.PutUint32(buf[wire.Headroom+wire.VnetLen:], number)
	return buf
}

func numberIn(p *queued) uint32 { return binary.BigEndian.Uint32(p.buf[wire.Headroom+wire.VnetLen:]) }

// Packets of a flow keep their order, and each is sent or counted as dropped.
func TestFairQueueLosesNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var q fairQueue
		var now time.Duration
		const flows = 5
		var in, out, last [flows]uint32
		take := func(p *queued) {
			n := numberIn(p)
			flow := n % flows
			if n <= last[flow] {
				t.Fatalf("packet %d after %d", n, last[flow])
			}
			last[flow] = n
			out[flow]++
			q.free(p)
		}
		number := uint32(0)
		for range rapid.IntRange(1, 300).Draw(t, "steps") {
			now += time.Duration(rapid.IntRange(0, 30).Draw(t, "ms")) * time.Millisecond
			for range rapid.IntRange(0, 4).Draw(t, "packets") {
				number++
				size := rapid.SampledFrom([]int{4, 100, 1514, 30_000, 65_000}).Draw(t, "bytes")
				q.add(now, number%flows, nil, 0, packetOf(number, size, size > 1514))
				in[number%flows]++
			}
			if p := q.urgent(); p != nil {
				if p.long() {
					t.Fatal("a long packet is called urgent")
				}
				take(p)
			}
			if p := q.next(now); p != nil {
				take(p)
			}
		}
		for p := q.next(now); p != nil; p = q.next(now) {
			take(p)
		}
		var lost uint32
		for f := range flows {
			lost += in[f] - out[f]
		}
		if !q.empty() || uint64(lost) != q.dropped {
			t.Fatalf("%d bytes are left, %d packets are missing, %d were counted", q.memory, lost, q.dropped)
		}
	})
}

// Sparse flows overtake queued bulk flows, which share the link by bytes.
func TestFairQueueIsFair(t *testing.T) {
	var q fairQueue
	for i := range uint32(40) {
		q.add(0, 1, nil, 0, packetOf(1, 30_000, true))
		q.add(0, 2, nil, 0, packetOf(2, 1514, false))
		q.add(0, 2, nil, 0, packetOf(2, 1514, false))
		if i == 0 {
			q.free(q.next(0))
		}
	}
	sent := map[uint32]int{}
	for range 24 {
		p := q.next(0)
		sent[numberIn(p)] += len(p.buf)
		q.free(p)
	}
	if a, b := sent[1], sent[2]; a < b-31_000 || a > b+31_000 {
		t.Errorf("flows were given %d and %d bytes", a, b)
	}
	q.add(0, 3, nil, 0, packetOf(3, 60, false))
	if p := q.urgent(); p == nil || numberIn(p) != 3 {
		t.Errorf("a name is asked for behind others' streams: %v", p)
	}
}

func TestFairQueueIsBounded(t *testing.T) {
	var q fairQueue
	q.add(0, 1, nil, 0, packetOf(1, 60, false))
	for range 1000 {
		q.add(0, 2, nil, 0, packetOf(2, 60_000, true))
	}
	if q.memory > fairLimit+1<<17 || q.dropped == 0 {
		t.Errorf("%d bytes wait, %d packets were dropped", q.memory, q.dropped)
	}
	if p := q.next(0); numberIn(p) != 1 {
		t.Error("the flow that had little lost it")
	}
}

// A flow with a standing queue loses packets at an increasing rate. A flow without one loses none.
func TestCodelSlowsDown(t *testing.T) {
	for _, c := range []struct {
		waited      time.Duration
		least, most int
	}{
		{2 * time.Millisecond, 0, 0},
		{20 * time.Millisecond, 60, 150},
	} {
		var d codel
		drops := 0
		for now := time.Duration(0); now < 2*time.Second; now += time.Millisecond {
			if d.drops(now, c.waited, false) {
				drops++
				if now < codelInterval {
					t.Errorf("a burst loses a packet after %v", now)
				}
			}
		}
		if drops < c.least || drops > c.most {
			t.Errorf("%d of 2,000 packets that waited %v are dropped, want %d to %d", drops, c.waited, c.least, c.most)
		}
	}
}
