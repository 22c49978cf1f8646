package sim_test

import (
	"testing"
	"time"

	"weave.example/weave/internal/testing/sim"
)

// A restarted host has its route through a relay after a few round trips, without waiting for changes to be batched.
func TestRoutesReturnAtOnce(t *testing.T) {
	w := start(t, sim.Config{Seed: 1}, 3)
	relay, a, b := w.Nodes[0], w.Nodes[1], w.Nodes[2]
	w.Wall(a, b)
	w.Wall(b, a)
	w.Latency(relay, a, time.Millisecond)
	w.Latency(relay, b, time.Millisecond)
	if err := w.Run(20 * time.Second); err != nil {
		t.Fatal(err)
	}
	a.Start(sim.Address(0).String())
	if err := w.Run(80 * time.Millisecond); err != nil {
		t.Fatal(err)
	}
	if route := a.View.Routes()[b.Name]; route.Via != relay.Name {
		t.Errorf("the route is %+v", route)
	}
}
