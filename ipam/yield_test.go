package ipam

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"weave.example/weave/peer"
)

// A visit changes nothing in the network. The newcomer then takes its ring, although its own outranks that.
func TestVisitAndYield(t *testing.T) {
	now := time.Unix(1.8e9, 0)
	whole := netip.MustParsePrefix("10.32.0.0/24")
	alone := func(self int, seeds ...int) *Core {
		init := Init{Mode: InitSeeds}
		for _, i := range seeds {
			init.Seeds = append(init.Seeds, simName(i))
		}
		c := New(Config{Name: simName(self), Range: whole, Init: init, Rand: rand.NewPCG(1, 1)})
		c.Step(now, Allocate{ID: 1, OwnerID: "first", Subnet: whole, Container: true})
		return c
	}
	newcomer := alone(0, 0, 1)
	member := alone(2, 2, 3)
	hosts := []peer.Name{simName(2)}
	before := member.ring.sum

	var v Visit
	hear := func(fx Effects) {
		for _, m := range fx.Send {
			v.Receive(simName(2), m.Data)
		}
	}
	v.Receive(simName(2), []byte("no message"))
	hear(member.Step(now, Reachable{Peers: map[peer.Name]string{simName(0): ""}, Electors: 1}))
	for _, m := range v.Asks(now, hosts) {
		hear(member.Step(now, Message{From: simName(0), Data: m.Data}))
	}
	if !v.Has(simName(2)) || v.Range() != whole || member.ring.sum != before || member.paused() {
		t.Fatalf("the visit has %+v, and the member %+v", v, member.view())
	}
	if user, _ := v.User(netip.MustParseAddr("10.32.0.1")); user != simName(2) {
		t.Errorf("the first address is used by %v", user)
	}
	if owner, _, silent := v.SilentOwner(netip.MustParseAddr("10.32.0.200")); !silent || owner != simName(3) {
		t.Errorf("the upper half belongs to %v, silent: %v", owner, silent)
	}

	newcomer.Step(now, Yield{ID: 2, Ring: v.Ring(), Hosts: hosts})
	if err := newcomer.Check(); err != nil || newcomer.ring.sum != before || len(newcomer.reservations) > 0 {
		t.Errorf("the newcomer has %+v: %v", newcomer.view(), err)
	}

	first := alone(0, 0, 1) // the network has no ring yet, and must not wait for a host of the trial
	first.cfg.Init = Init{}
	first.Step(now, Yield{ID: 2, Hosts: hosts})
	if got := first.owners; !slices.Equal(got, []peer.Name{simName(0)}) {
		t.Errorf("the ring that comes along has the owners %v", got)
	}
}
