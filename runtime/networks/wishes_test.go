package networks

import (
	"strings"
	"testing"
	"time"

	"weave.example/weave/peer"
)

// A wish counts while its host is away, and ends when that is gone. The network then goes only if a host has removed it.
func TestWishesOfAbsentHost(t *testing.T) {
	w := newWorld(t, 2, 1)
	pruned := create(t, w, 1, Create{Network: Network{Name: "pruned"}})
	create(t, w, 1, Create{Network: Network{Name: "kept"}})
	w.pass(time.Second)
	w.hosts[1].part = 1
	w.start(0)
	w.meet()
	w.pass(2 * linger)
	if got := w.step(0, Remove{ID: pruned.ID}).Fault; !strings.Contains(got, "still wanted on host1") {
		t.Fatalf("got the fault %q, want one that names host1", got)
	}
	w.step(0, Gone{Peers: []peer.Name{hostName(1)}})
	w.pass(4 * sweepDelay)
	if got := w.hosts[0].view.Networks; len(got) != 1 || got[0].Name != "kept" || len(got[0].Wishes) > 0 {
		t.Errorf("got %+v, want only kept, without wishes", got)
	}
}

// One engine's removal leaves the wish of the host's other engine.
func TestWishesOfTwoEngines(t *testing.T) {
	w := newWorld(t, 1, 1)
	web := create(t, w, 0, Create{Network: Network{Name: "web", Engine: "podman"}})
	if w.step(0, Remove{ID: web.ID, Engine: "docker"}).Fault == "" {
		t.Fatal("Docker has removed Podman's network")
	}
	if got := w.step(0, Remove{ID: web.ID, Engine: "podman"}).Fault; got != "" {
		t.Error(got)
	}
}

// The containers of a host that announces no wishes may stop after a refused removal, and start again.
func TestUseWithoutWish(t *testing.T) {
	w := newWorld(t, 2, 1)
	web := create(t, w, 0, Create{Network: Network{Name: "web"}})
	w.step(1, Use{ID: web.ID, Containers: 1})
	w.pass(time.Second)
	w.step(0, Remove{ID: web.ID})
	w.pass(time.Minute)
	w.step(1, Use{ID: web.ID})
	w.meet()
	w.pass(time.Minute)
	if got := w.agree("stopped"); len(got) != 1 {
		t.Errorf("got %+v, want web", got)
	}
}

// A network takes over the containers and the segment of a removed one with its name and subnet.
func TestSuccessor(t *testing.T) {
	w := newWorld(t, 2, 1)
	web := create(t, w, 0, Create{Network: Network{Name: "web"}})
	w.pass(time.Second)
	w.step(0, Remove{ID: web.ID})
	w.step(1, Use{ID: web.ID, Containers: 1})
	w.pass(time.Second)
	next := create(t, w, 1, Create{Network: Network{Name: "web", Subnet: web.Subnet}})
	w.pass(time.Minute)
	all := List(w.agree("created again"))
	if got := all.Get(web.ID); len(all) != 1 || got.ID != next.ID || got.Segment != web.Segment || got.Use[hostName(1)] != 1 {
		t.Errorf("got %+v, want only %+v, with the container", all, next)
	}
}
