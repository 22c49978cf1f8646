package sim_test

import (
	"runtime"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/sim"
	"weave.example/weave/peer"
)

func liveHeap() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// churn lets ephemeral hosts pass beside two servers, and returns the servers' memory afterwards, in bytes. Every other host vanishes.
func churn(t *testing.T, hosts int) int {
	const timeout, atOnce, machines = 10 * time.Second, 1, 7
	w := start(t, sim.Config{Seed: 1, Fast: true}, 2)
	mustReach(t, w, time.Minute, converged(w))
	servers := w.Running()
	state := func() (all []map[string][]byte) {
		for _, n := range servers {
			saved := n.Saved()
			delete(saved, "version")
			all = append(all, saved)
		}
		return all
	}
	before := state()
	for range machines {
		w.Add().Ephemeral = timeout
	}
	machine := func(i int) *sim.Node { return w.Nodes[len(servers)+i%machines] }
	for i := range hosts + atOnce {
		if i < hosts {
			machine(i).Replace()
			machine(i).Start(sim.Address(i / 2 % 2).String())
		}
		pass(t, w, time.Second)
		if i < atOnce {
			continue
		}
		n := machine(i - atOnce)
		for _, s := range servers {
			if s.View.Peer(n.Name) == nil {
				t.Fatalf("%s has not met host %d", s.Nick, i-atOnce)
			}
		}
		if i%2 == 0 {
			n.Step(peer.Remove{Key: n.Identity().PublicKey(), Name: n.Name, Nickname: n.Nick})
			pass(t, w, 50*time.Millisecond)
			if _, pinned := servers[0].Saved()["pin/"+n.Name.String()]; pinned {
				t.Fatalf("host %d has left, and is still pinned", i-atOnce)
			}
		}
		n.Kill()
	}
	pass(t, w, timeout+2*time.Minute)
	if diff := cmp.Diff(before, state()); diff != "" {
		t.Errorf("the saved state has changed:\n%s", diff)
	}
	held := liveHeap()
	for _, s := range servers {
		if v := s.View; len(v.Absent)+len(v.Gone)+len(v.Lost)+len(v.Scope.Excluded) > 0 || len(v.Connections) != 1 || len(s.Mesh.Snapshot()) != 2 {
			t.Errorf("%s has the view %+v", s.Nick, v)
		}
		s.Kill()
	}
	defer runtime.KeepAlive(w)
	return held - liveHeap()
}

func TestEphemeralHostsLeaveNoTrace(t *testing.T) {
	area.In(t, area.Long)
	const hosts = 10_000
	const slack = 100_000 // maps keep the room of their fullest moment. The hosts' names alone would need 120,000
	before := churn(t, 0)
	after := churn(t, hosts)
	t.Logf("two servers have %d bytes before and %d after", before, after)
	if after > before+slack {
		t.Error("their memory has grown")
	}
}

func TestLastingHostsHoldTogether(t *testing.T) {
	const lasting, ephemeral = 4, 60
	w := sim.New(sim.Config{Seed: 1, Fast: true})
	for i := range ephemeral + lasting {
		n := w.Add()
		if i < ephemeral {
			n.Ephemeral = time.Minute
		}
		n.Start(sim.Address(i / 2).String()) // no target leads to a lasting host
	}
	pass(t, w, 30*time.Second)
	for _, n := range w.Nodes[:ephemeral] {
		n.Kill()
	}
	for range 100 {
		pass(t, w, 50*time.Millisecond)
		for _, n := range w.Running() {
			for _, o := range w.Running() {
				if n.View.Peer(o.Name) == nil {
					t.Fatalf("%s has lost %s", n.Nick, o.Nick)
				}
			}
		}
	}
}
