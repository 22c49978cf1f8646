package sim_test

import (
	"fmt"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/sim"
	"weave.example/weave/peer"
)

// backWithin is how soon the connections must be back after an outage. It leaves time for sessions and the kernel path within 30 seconds.
const backWithin = 25 * time.Second

func pass(t *testing.T, w *sim.Network, d time.Duration) {
	t.Helper()
	if err := w.Run(d); err != nil {
		t.Fatal(err)
	}
}

func TestOutage(t *testing.T) {
	for _, tc := range []struct {
		name     string
		nodes    int
		isolated bool
		seedDies bool // no target leads across the outage
		group    func(i int) int
	}{
		{"two hosts", 2, false, false, func(i int) int { return i }},
		{"the seed", 6, false, false, func(i int) int { return min(i, 1) }},
		{"everybody", 8, false, false, func(i int) int { return i }},
		{"no discovery", 4, true, false, func(i int) int { return i }},
		{"discovered hosts", 3, false, true, func(i int) int { return i }},
		{"discovered sites", 9, false, true, func(i int) int { return i % 2 }},
	} {
		for seed, length := range []time.Duration{90 * time.Second, 10 * time.Minute, 11 * time.Minute, time.Hour} {
			t.Run(fmt.Sprint(tc.name, "/", length), func(t *testing.T) {
				w := start(t, sim.Config{Seed: uint64(seed), Isolated: tc.isolated, Fast: true}, tc.nodes)
				whole := converged(w)
				if tc.isolated {
					whole = func() error { return sim.Settled(w.Running()) }
				}
				mustReach(t, w, time.Minute, whole)
				if tc.seedDies {
					w.Nodes[0].Kill()
				}
				w.Partition(tc.group)
				pass(t, w, length)
				w.Heal()
				t.Logf("back after %s", mustReach(t, w, backWithin, whole))
			})
		}
	}
}

// A third of the hosts are dead, and they are targets of all others. Dials stay rare, yet a host is back soon after its outage.
func TestOutageAmongDeadHosts(t *testing.T) {
	area.In(t, area.Long)
	const hosts, dead = 60, 20
	w := sim.New(sim.Config{Seed: 1, Fast: true})
	if err := w.Grow(hosts); err != nil {
		t.Fatal(err)
	}
	settled := func() error { return sim.Settled(w.Running()) }
	mustReach(t, w, time.Minute, settled)
	var targets []string
	for i, n := range w.Nodes[:dead] {
		n.Kill()
		targets = append(targets, sim.Address(i).String())
	}
	for _, n := range w.Running() {
		n.Step(peer.Connect{Targets: targets})
	}
	w.Partition(func(i int) int { return i / (hosts - 1) })
	pass(t, w, 5*time.Minute)
	before := w.Stats.Dials
	pass(t, w, 5*time.Minute)
	rate := float64(w.Stats.Dials-before) / (hosts - dead) / 300
	if rate > 0.6 {
		t.Errorf("each host dials %.2f times a second", rate)
	}
	w.Heal()
	t.Logf("%.2f dials a second and host; back after %s", rate, mustReach(t, w, backWithin, settled))
}
