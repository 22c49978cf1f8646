package netnstests

import (
	"slices"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// While one container saturates its host's uplink, other containers' packets see little delay. It stays well below the length of the link's
// queue, which the stream would otherwise fill.
//
//	c1, other ── host1 ══ 100 Mbit/s ══ host2 ── c2
func TestUploadLeavesOthersRoom(t *testing.T) { // serial: it measures time
	area.In(t, area.Long)
	const queue = 60 * time.Millisecond
	l := newLab(t, lab.Config{Hosts: 2, Plain: true})
	h1, h2 := l.Hosts[0], l.Hosts[1]
	must(t, h1.Rate("eth0", 100e6, queue))
	launch(t, h1, "--no-fastdp")
	launch(t, h2, "--no-fastdp", h1.IP)
	waitMesh(t, h1, h2)
	c1, other, c2 := container(t, h1, "10.2.1.1/24"), container(t, h1, "10.2.1.3/24"), container(t, h2, "10.2.1.2/24")
	reaches(t, c1.NS, "10.2.1.2")
	reaches(t, other.NS, "10.2.1.2")

	uploaded := make(chan error, 1)
	go func() {
		got, err := lab.Transfer(c1.NS, c2.NS, "10.2.1.2:9000", 30<<20, time.Minute)
		t.Logf("the stream has %.3f Gbit/s", got.Gbps())
		uploaded <- err
	}()
	time.Sleep(500 * time.Millisecond) // for the stream to fill the queues
	var trips []time.Duration
	for over := false; !over; {
		rtt, err := other.Ping("10.2.1.2", 56, soon)
		must(t, err)
		select {
		case err := <-uploaded:
			must(t, err)
			over = true
		case <-time.After(10 * time.Millisecond):
			trips = append(trips, rtt)
		}
	}
	if len(trips) < 10 {
		t.Fatalf("only %d round trips beside the stream", len(trips))
	}
	slices.Sort(trips)
	t.Logf("round trips beside a stream: %v, the longest %v", trips[len(trips)/2], trips[len(trips)-1])
	if median := trips[len(trips)/2]; median > queue/3 {
		t.Errorf("a round trip beside a stream takes %v", median)
	}
}
