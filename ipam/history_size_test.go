package ipam

import (
	"strings"
	"testing"
	"time"

	"weave.example/weave/peer"
)

// A ring that many hosts have left still reaches other peers, and so do votes.
func TestLongHistoryFitsInMessages(t *testing.T) {
	n := quiet(t, 1, "10.0.0.0/16")
	n.alloc(0, "a", "10.0.0.0/16")
	n.run(time.Second)
	c := n.hosts[0].core
	for i := range 40000 {
		gone := Member{simName(i + 256), 1}
		c.ring.remove(gone, c.self)
		c.peers.nicks[gone.Name] = strings.Repeat("n", 40)
	}
	for id := range uint64(128) {
		c.ring.settle(id)
	}
	c.out.Send = nil
	c.sendState(simName(1), false)
	c.broadcast(c.ownPart())
	other := emptyRing(c.ring.genesis)
	for _, s := range c.out.Send {
		m, _, err := parseMessage(s.Data)
		if err != nil || len(s.Data) > peer.MaxMessage {
			t.Fatalf("%d bytes: %v", len(s.Data), err)
		}
		d, _, _ := m.Delta.delta(c.cfg.Range)
		if _, err := other.Merge(d); err != nil {
			t.Fatal(err)
		}
	}
	if other.sum != c.ring.sum {
		t.Error("the rings differ")
	}
}
