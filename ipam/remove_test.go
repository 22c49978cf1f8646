package ipam

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"weave.example/weave/peer"
)

func (n *network) kill(i int) {
	n.hosts[i].core, n.hosts[i].dead = nil, true
	n.announce()
	n.run(time.Second)
}

// Two hosts remove the same dead peer concurrently. One takes over its space; the other, and any later request, reports 0.
func TestRemoveOnSeveralPeersAtOnce(t *testing.T) {
	for seed := uint64(1); seed <= 16; seed++ {
		n := newNetwork(t, simConfig{seed: seed, hosts: 4, rng: "10.32.0.0/24", careful: true, loss: float64(seed%4) / 10})
		n.must(0, Prime{ID: 1}, 1)
		n.run(time.Minute)
		n.alloc(3, "d", "10.32.0.0/24")
		n.run(2 * time.Minute) // a grant that got lost is found
		size := n.hosts[3].core.space.size
		n.kill(3)
		n.hosts[3].removed = true
		for i := range 3 {
			n.step(n.hosts[i], Remove{ID: 7, Peer: "host4"})
			n.run(time.Duration(n.rng.IntN(30)) * time.Millisecond)
		}
		n.run(time.Minute)
		var got []uint64
		var sum uint64
		for i := range 3 {
			r, done := n.hosts[i].replies[7]
			if !done || r.Fault != "" {
				n.fail("host%d: %+v, answered %t", i+1, r, done)
			}
			got, sum = append(got, r.Count), sum+r.Count
		}
		if sum != size {
			n.fail("%v taken over, want %d in one piece", got, size)
		}
		n.verify()
		n.verifyWhole()
		for i := range 3 {
			if r := n.must(i, Remove{ID: 8, Peer: "02:00:00:00:00:04"}, 8); r.Count != 0 {
				n.fail("removed twice: %v", r.Count)
			}
		}
	}
}

func TestRemoveRefusesWhoCanBeReached(t *testing.T) {
	n := quiet(t, 3, "10.32.0.0/24")
	n.alloc(1, "a", "10.32.0.0/24")
	n.run(time.Minute)
	n.expectFault(0, time.Second, Remove{ID: 2, Peer: "host2"}, 2, "peer 02:00:00:00:00:02(host2) is reachable")
	for _, name := range []string{"host1", "nobody", "8a:3e:3e:3e:3e:3e"} {
		if r := n.must(0, Remove{ID: 3, Peer: name}, 3); r.Count != 0 {
			t.Errorf("removing %s: %v", name, r.Count)
		}
	}
	// host1 cannot reach host2, but host3 can.
	n.step(n.hosts[0], Reachable{Peers: map[peer.Name]string{simName(2): "host3"}, Electors: 3})
	n.expectFault(0, time.Minute, Remove{ID: 4, Peer: "host2"}, 4, "can be reached from 02:00:00:00:00:0")
}

// A peer that was removed while it was unreachable starts a new incarnation, logs that, and claims its containers' addresses.
func TestRemovedPeerReturns(t *testing.T) {
	n := quiet(t, 3, "10.32.0.0/24")
	n.must(0, Prime{ID: 1}, 1)
	n.run(time.Minute)
	var held []string
	for i := range 3 {
		held = append(held, n.alloc(2, fmt.Sprint("c", i), "10.32.0.0/24"))
	}
	n.hosts[2].group = 1
	n.announce()
	n.run(time.Second)
	if r := n.must(0, Remove{ID: 2, Peer: "host3"}, 2); r.Count == 0 {
		t.Fatal("nothing taken over")
	}
	// The successor gives one of the addresses away meanwhile.
	taken := n.must(0, claimOf(3, "new", held[1]), 3)
	n.hosts[2].group = 0
	n.announce()
	n.run(2 * time.Minute)
	c := n.hosts[2].core
	if c.self.Incarnation != 2 {
		t.Errorf("it lives its life %d", c.self.Incarnation)
	}
	if !strings.Contains(strings.Join(n.log, "\n"), "this peer was removed from the network while it was away") {
		t.Error("it does not say so")
	}
	v := c.view()
	if len(v.Conflicts) != 1 || v.Conflicts[0].CIDR != taken.CIDRs[0] || !strings.Contains(v.Conflicts[0].Reason, "in use by new") {
		t.Errorf("strays: %+v", v.Conflicts)
	}
	n.alloc(2, "c9", "10.32.0.0/24")
	n.run(time.Second)
	n.verify()
	n.verifyWhole()
	// The conflict ends when the other holder frees the address.
	n.must(0, Free{ID: 4, OwnerID: "new"}, 4)
	n.run(time.Minute)
	if v := c.view(); len(v.Conflicts) != 0 {
		t.Errorf("strays: %+v", v.Conflicts)
	}
}

func TestHandOver(t *testing.T) {
	n := quiet(t, 3, "10.32.0.0/24")
	n.must(0, Prime{ID: 1}, 1)
	n.run(time.Minute)
	start := n.now
	r := n.must(0, HandOver{ID: 2}, 2)
	if r.Text == "" || n.now.Sub(start) > time.Second {
		t.Errorf("heir %q after %v", r.Text, n.now.Sub(start))
	}
	n.expectWaiting(0, "this peer has handed its addresses over")
	n.run(time.Minute)
	if size := n.hosts[1].core.space.size + n.hosts[2].core.space.size; size != 256 {
		t.Errorf("%d addresses have an owner", size)
	}
	alone := quiet(t, 1, "10.32.0.0/24")
	alone.must(0, Prime{ID: 1}, 1)
	if r := alone.must(0, HandOver{ID: 2}, 2); r.Text != "" {
		t.Errorf("alone, but the heir is %q", r.Text)
	}
}

// The remaining peers remove long-unreachable ones if they are a majority.
func TestReclaim(t *testing.T) {
	for seed := uint64(1); seed <= 20; seed++ {
		n := newNetwork(t, simConfig{seed: seed, hosts: 5, rng: "10.32.0.0/24", careful: true, reclaim: 10 * time.Minute, loss: float64(seed%3) / 10})
		for i := range 5 {
			n.alloc(i, "used", "10.32.0.0/24")
		}
		n.run(time.Minute)
		n.hosts[3].group, n.hosts[4].group = 1, 1
		n.announce()
		n.run(9 * time.Minute)
		n.verify()
		for i := range 3 {
			if len(n.hosts[i].core.ring.tombs) > 0 {
				n.fail("removed too early")
			}
		}
		if !n.hosts[3].core.fenced() || n.hosts[0].core.fenced() {
			n.fail("the few must not allocate any more, the many may")
		}
		n.expectWaiting(3, "most peers have been out of reach")
		n.run(5 * time.Minute)
		var size uint64
		for i := range 3 {
			size += n.hosts[i].core.space.size
		}
		if size != 256 {
			n.fail("the many own %d addresses", size)
		}
		n.hosts[3].group, n.hosts[4].group = 0, 0
		n.announce()
		n.run(2 * time.Minute)
		n.verify()
		n.verifyWhole()
		if n.hosts[3].core.fenced() || n.hosts[3].core.self.Incarnation != 2 {
			n.fail("host4 has not begun anew")
		}
	}
}

func (n *network) expectWaiting(i int, reason string) {
	n.t.Helper()
	if r, done := n.do(i, time.Second, Allocate{ID: 90, OwnerID: "waiter", Subnet: netip.MustParsePrefix(n.cfg.rng)}, 90); done {
		n.fail("it got %v instead of waiting", r)
	}
	if got := n.hosts[i].core.view().Reasons("waiter"); len(got) != 1 || !strings.Contains(got[0], reason) {
		n.fail("it waits for %q, not for %q", got, reason)
	}
	n.step(n.hosts[i], Cancel{ID: 90})
}

// Without a majority no peer is removed: neither in a network of two nor when most peers are gone.
func TestReclaimNeedsMostPeers(t *testing.T) {
	n := newNetwork(t, simConfig{seed: 1, hosts: 3, rng: "10.32.0.0/24", careful: true, reclaim: 10 * time.Minute})
	for i := range 3 {
		n.alloc(i, "a", "10.32.0.0/24")
	}
	n.run(time.Minute)
	n.kill(1)
	n.kill(2)
	n.run(time.Hour)
	if len(n.hosts[0].core.ring.tombs) > 0 {
		t.Error("one of three removed the others")
	}
	n.hosts[1].removed, n.hosts[2].removed = true, true
	for _, name := range []string{"host2", "host3"} {
		if r := n.must(0, Remove{ID: 2, Peer: name}, 2); r.Count == 0 {
			t.Errorf("a person may remove %s, but nothing was taken over", name)
		}
	}
	n.alloc(0, "a", "10.32.0.0/24")
}

func (n *network) cut(group func(i int) int) {
	for i, h := range n.hosts {
		h.group = group(i)
	}
	n.announce()
}

func TestDifferentRange(t *testing.T) {
	n := quiet(t, 2, "10.32.0.0/24")
	n.cfg.rng = "10.40.0.0/24"
	n.hosts[1].disk = map[string][]byte{}
	n.start(n.hosts[1])
	n.announce()
	n.run(time.Second)
	n.alloc(0, "a", "10.32.0.0/24") // although it was configured with two electors
	n.alloc(1, "a", "10.40.0.0/24")
	n.run(time.Minute)
	for i, want := range []string{"(received: 10.40.0.0/24, ours: 10.32.0.0/24)", "(received: 10.32.0.0/24, ours: 10.40.0.0/24)"} {
		v := n.hosts[i].core.view()
		if len(v.Faults) != 1 || !strings.Contains(v.Faults[0], "Incompatible IP allocation ranges "+want) {
			t.Errorf("host%d: %q", i+1, v.Faults)
		}
	}
	n.alloc(0, "b", "10.32.0.0/24")
	n.alloc(1, "b", "10.40.0.0/24")
	if r := n.must(0, Repair{ID: 5}, 5); !strings.Contains(r.Text, "launch it again with --ipalloc-range 10.32.0.0/24") {
		t.Errorf("repair says %q", r.Text)
	}
}

// Careless operators remove peers that are alive across a partition. The rings must still converge, and no host may stop.
func TestCarelessOperatorsConverge(t *testing.T) {
	for seed := uint64(1); seed <= 20*simFactor(); seed++ {
		n := newNetwork(t, simConfig{seed: seed, hosts: 3 + int(seed%3), rng: "10.32.0.0/25", loss: 0.1})
		c := &churner{network: n, holders: 8}
		n.must(0, Prime{ID: 1 << 30}, 1<<30)
		n.run(time.Minute)
		for range 150 {
			if n.rng.IntN(10) == 0 {
				h, o := c.anyHost(), c.anyHost()
				n.step(h, Remove{ID: c.id(), Peer: o.name.String()})
			}
			c.act()
			n.run(time.Duration(n.rng.IntN(2000)) * time.Millisecond)
		}
		n.calm()
		for _, h := range n.hosts {
			for _, w := range h.core.held.all() {
				n.step(h, Free{ID: c.id(), OwnerID: w.OwnerID, Addr: w.CIDR.Addr()})
			}
		}
		for i := range n.hosts {
			n.alloc(i, "after", "10.32.0.0/25")
		}
	}
}
