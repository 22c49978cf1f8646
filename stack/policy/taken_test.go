package policy

import (
	"testing"
	"time"

	"weave.example/weave/peer"
)

// The endpoints of an unreachable peer stay while it is on the kernel path, also over a restart here. Each loses its address for good when
// another endpoint gets it.
func TestEndpointsOnKernelPath(t *testing.T) {
	w := newWorld(t, 3)
	here, lost, third := peerName(1), peerName(2), peerName(3)
	w.owns[lost] = []Endpoint{endpoint(1, "a"), endpoint(2, "b"), endpoint(3, "c")}
	w.step(lost, Own{Endpoints: w.owns[lost]})
	w.settle(2 * time.Second)
	knows := func(when string, n int) {
		t.Helper()
		if got, saved := w.seen[here][lost], w.cores[here].Endpoints(lost); len(got) != n || len(saved) != n {
			t.Fatalf("%s: enforces %v and saves %v, want %d endpoints", when, got, saved, n)
		}
	}
	carried := Carried{Peers: peer.Carried{lost: false}}
	w.step(here, carried)
	w.parts[lost] = 1
	w.meet()
	w.settle(3 * linger)
	knows("on the path", 3)

	heir, elsewhere := endpoint(1, "heir"), endpoint(3, "in another segment")
	elsewhere.Links = []Link{{Segment: 7}}
	w.step(third, Own{Endpoints: []Endpoint{heir, elsewhere}})
	w.deliver()
	knows("a container has taken an address", 2)
	w.step(here, Clients{Endpoints: []Endpoint{endpoint(2, "laptop")}})
	knows("a client has taken an address", 1)
	w.step(third, Own{})
	w.step(here, Clients{})
	w.deliver()
	knows("both have gone", 1)

	w.parts[lost] = 0
	w.meet()
	w.settle(2 * time.Second)
	w.agree()

	w.parts[lost] = 1
	saved := w.cores[here].Endpoints(lost)
	w.start(here)
	w.step(here, Recall{Origins: map[peer.Name][]Endpoint{lost: saved}})
	w.step(here, carried)
	w.meet()
	w.settle(3 * linger)
	knows("after a restart", 3)
	w.step(here, Carried{})
	knows("off the path", 0)
}
