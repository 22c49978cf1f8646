package ipam

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
)

// sharing returns the users of each address that several hosts use.
func (n *network) sharing() map[netip.Addr][]*simHost {
	out := map[netip.Addr][]*simHost{}
	for _, h := range n.hosts {
		if h.core == nil {
			continue
		}
		for _, w := range h.core.held.all() {
			if a := w.CIDR.Addr(); h.core.inRange(a) {
				out[a] = append(out[a], h)
			}
		}
	}
	for a, hosts := range out {
		if len(hosts) < 2 {
			delete(out, a)
		}
	}
	return out
}

// verifyShared checks that every host that uses a shared address reports it, and that exactly one of them keeps it.
func (n *network) verifyShared() {
	n.t.Helper()
	for a, hosts := range n.sharing() {
		keeps := 0
		for _, h := range hosts {
			i := slices.IndexFunc(h.core.view().Shared, func(s SharedView) bool { return s.CIDR.Addr() == a })
			if i < 0 {
				n.fail("%s does not say that %s is used twice", h.name, a)
			}
			if !h.core.view().Shared[i].Yields {
				keeps++
			}
		}
		if keeps != 1 {
			n.fail("%d of %d hosts keep %s", keeps, len(hosts), a)
		}
	}
	for _, h := range n.hosts {
		for a := range h.core.work.conflicts {
			owner, _ := ownerAt(h.core.segs, toUint(a))
			if len(n.sharing()[a]) < 2 && h.core.isReachable(owner.Owner.Name) {
				n.fail("%s uses %s alone and does not own it", h.name, a)
			}
		}
	}
}

// restartYounger restarts every container that shares its address with an older one.
func (n *network) restartYounger(id func() ReqID) {
	n.t.Helper()
	for i, h := range n.hosts {
		for _, s := range h.core.view().Shared {
			if !s.Yields {
				continue
			}
			claim, alloc := id(), id()
			n.expectFault(i, time.Minute, Claim{ID: claim, OwnerID: s.OwnerID, CIDR: s.CIDR, Container: true, Starts: true}, claim, "which had it first")
			got := n.must(i, Allocate{ID: alloc, OwnerID: s.OwnerID, Subnet: netip.MustParsePrefix(n.cfg.rng), Container: true}, alloc)
			if got.CIDRs[0].Addr() == s.CIDR.Addr() {
				n.fail("%s got %s again", s.OwnerID, got.CIDRs[0])
			}
		}
	}
}

// The common first use: two hosts start alone and are connected later.
func TestTwoHostsMeet(t *testing.T) {
	n := newNetwork(t, simConfig{seed: 1, hosts: 2, nets: 2, rng: "10.32.0.0/12", careful: true})
	for i, ownerID := range []string{"a", "b"} {
		if got := n.alloc(i, ownerID, "10.32.0.0/12"); got != "10.32.0.1/12" {
			t.Errorf("%s got %s", ownerID, got)
		}
		n.run(time.Second)
	}
	n.cut(func(int) int { return 0 })
	c, d := n.alloc(0, "c", "10.32.0.0/12"), n.alloc(1, "d", "10.32.0.0/12")
	if c == d || c == "10.32.0.1/12" || d == "10.32.0.1/12" {
		t.Errorf("c got %s, d %s", c, d)
	}
	n.run(time.Second)
	const want = "10.32.0.1 is used by %s and by %s: b%s gets another when it next starts, or at once by 'weave ipam check --repair'"
	for i, text := range []string{fmt.Sprintf(want, "a", "b on host2", " on host2"), fmt.Sprintf(want, "b", "a on host1", "")} {
		v := n.hosts[i].core.view()
		if len(v.Shared) != 1 || v.Shared[0].Text != text || v.Status != "ready" || len(v.Faults) > 0 {
			t.Errorf("host%d: %+v, %s, %q", i+1, v.Shared, v.Status, v.Faults)
		}
		if !strings.Contains(strings.Join(n.log, "\n"), n.hosts[i].name.String()+" says "+text) {
			t.Errorf("host%d does not log it", i+1)
		}
	}
	n.verifyWhole()
	n.verifyShared()
	next := ReqID(100)
	n.restartYounger(func() ReqID { next++; return next })
	n.run(time.Second)
	if len(n.sharing()) > 0 || len(n.hosts[0].core.view().Shared)+len(n.hosts[1].core.view().Shared) > 0 {
		t.Errorf("still: %v", n.sharing())
	}
	n.verify()
}

// Networks are partitioned and hosts crash while the networks merge.
func TestNetworksMeet(t *testing.T) {
	for seed := uint64(1); seed <= 60*simFactor(); seed++ {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			t.Parallel()
			n := newNetwork(t, simConfig{
				seed: seed, hosts: 2 + int(seed%6), nets: 2 + int(seed%3), rng: "10.32.0.0/24", loss: 0.05 * float64(seed%3), careful: true,
			})
			c := &churner{network: n, holders: 12}
			for range 60 { // apart
				h := c.anyHost()
				n.step(h, c.input(h))
				n.run(time.Duration(n.rng.IntN(300)) * time.Millisecond)
				n.verify()
			}
			n.cut(func(int) int { return 0 })
			for range 120 {
				c.act()
				n.run(time.Duration(n.rng.IntN(60)) * time.Millisecond)
				n.verify()
			}
			n.calm()
			n.verifyShared()
			n.restartYounger(c.id)
			n.run(3 * time.Minute)
			if s := n.sharing(); len(s) > 0 {
				n.fail("still used twice: %v", s)
			}
			n.verify()
		})
	}
}

// A host is unreachable while its network joins another. Its addresses are not allocated, and it keeps them when it returns with the old
// ring.
func TestMemberAwayWhileNetworksMeet(t *testing.T) {
	const r = "10.32.0.0/16"
	n := newNetwork(t, simConfig{seed: 1, hosts: 4, nets: 2, rng: r, careful: true}) // 1 and 3, 2 and 4
	for i := range 4 {
		n.alloc(i, fmt.Sprint("c", i), r)
	}
	joins, stays := 1, 0
	if n.hosts[1].core.ring.genesis.outranks(n.hosts[0].core.ring.genesis) {
		joins, stays = 0, 1
	}
	away := joins + 2
	n.cut(func(i int) int { return map[bool]int{true: 1}[i == away] })
	n.run(time.Second)
	for i := range 3 {
		for range 20 {
			n.alloc((stays+i*2)%4, fmt.Sprint("d", n.steps), r)
		}
	}
	for range 20 { // it keeps working too
		n.alloc(away, fmt.Sprint("e", n.steps), r)
	}
	n.cut(func(int) int { return 0 })
	n.calm()
	// The connected hosts never allocated an address of the unreachable host. Before the merge, both networks allocated the first address
	// of each half.
	for a := range n.sharing() {
		if last := a.As4()[3]; last > 1 {
			t.Errorf("%s is used twice", a)
		}
	}
	n.verifyShared()
	if s := n.hosts[away].core; s.space.free() == 0 || s.ring.genesis.ID() != n.hosts[stays].core.ring.genesis.ID() {
		t.Errorf("it has %d free addresses", s.space.free())
	}
}

// The owner of a shared address restarts, and its container ends while the other host is unreachable. The address stays reserved for that
// host.
func TestSharedAddressOutlivesRestart(t *testing.T) {
	const r = "10.32.0.0/24"
	n := newNetwork(t, simConfig{seed: 1, hosts: 2, nets: 2, rng: r, careful: true})
	n.alloc(0, "a", r)
	n.alloc(1, "b", r)
	n.cut(func(int) int { return 0 })
	n.run(2 * time.Second)
	n.cut(func(i int) int { return i })
	owner := n.hosts[0]
	if !owner.core.space.owns(toUint(netip.MustParseAddr("10.32.0.1"))) {
		owner = n.hosts[1]
	}
	owner.core = nil
	n.restart(owner)
	i := slices.Index(n.hosts, owner)
	n.must(i, Free{ID: 5, OwnerID: []string{"a", "b"}[i]}, 5)
	if got := n.alloc(i, "c", r); got == "10.32.0.1/24" {
		t.Errorf("c got %s", got)
	}
	n.cut(func(int) int { return 0 })
	n.calm()
	if len(n.sharing()) > 0 || len(n.hosts[1-i].core.work.conflicts) > 0 {
		t.Errorf("shared: %v, strays: %v", n.sharing(), n.hosts[1-i].core.work.conflicts)
	}
}

// A repair on either host readdresses the younger container at once, and replies when that is done.
func TestRepairReaddresses(t *testing.T) {
	for side := range 2 {
		n := newNetwork(t, simConfig{seed: 1, hosts: 2, nets: 2, rng: "10.32.0.0/24", careful: true})
		n.alloc(0, "a", "10.32.0.0/24")
		n.run(2 * time.Second)
		n.alloc(1, "b", "10.32.0.0/24")
		n.cut(func(int) int { return 0 })
		n.run(2 * time.Second)
		r := n.must(side, Repair{ID: 9}, 9)
		if want := "b" + []string{" on host2", ""}[side] + " gets another address instead of 10.32.0.1"; r.Text != want {
			t.Errorf("repair says %q, want %q", r.Text, want)
		}
		if len(n.sharing()) > 0 || n.hosts[0].core.held.of("a")[0].CIDR.Addr().String() != "10.32.0.1" {
			t.Errorf("shared: %v", n.sharing())
		}
		if r := n.must(side, Repair{ID: 9}, 9); r.Text != "" {
			t.Errorf("nothing to repair, but %q", r.Text)
		}
	}
}

// One repair, on any host, resolves an address that three containers share.
func TestRepairOfThree(t *testing.T) {
	for side := range 3 {
		n := newNetwork(t, simConfig{seed: 1, hosts: 3, nets: 3, rng: "10.32.0.0/24", careful: true})
		for i := range 3 {
			n.alloc(i, fmt.Sprint("c", i), "10.32.0.0/24")
			n.run(2 * time.Millisecond) // long enough to learn which is older
		}
		n.cut(func(int) int { return 0 })
		n.run(2 * time.Second)
		n.must(side, Repair{ID: 9}, 9)
		n.run(2 * time.Second)
		if len(n.sharing()) > 0 || n.hosts[0].core.held.of("c0")[0].CIDR.Addr().String() != "10.32.0.1" {
			t.Errorf("asked host%d: shared %v, c0 has %v", side+1, n.sharing(), n.hosts[0].core.held.of("c0"))
		}
	}
}

// A large network avoids all-to-all messages and still converges on one ring.
func TestLargeNetworksMeet(t *testing.T) {
	area.In(t, area.Long)
	const r = "10.32.0.0/16"
	n := newNetwork(t, simConfig{seed: 1, hosts: 80, nets: 2, rng: r})
	for i := range 80 {
		n.alloc(i, fmt.Sprint("a", i), r)
	}
	before := n.steps
	n.cut(func(int) int { return 0 })
	n.run(3 * time.Second)
	t.Logf("%d steps", n.steps-before)
	shared := len(n.sharing())
	for i := range 80 {
		n.alloc(i, fmt.Sprint("b", i), r)
	}
	if now := len(n.sharing()); now != shared {
		t.Errorf("%d addresses were used twice when they met, now %d", shared, now)
	}
	n.calm()
	n.verifyShared()
}
