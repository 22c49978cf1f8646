package ipam

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"
)

const (
	wide   = "10.32.0.0/12"
	narrow = "10.32.0.0/24"
)

// served returns a network of servers that have a ring. Hosts that are added later are observers.
func served(t *testing.T, cfg simConfig) *network {
	seeds := Init{Mode: InitSeeds}
	for i := range cfg.hosts {
		seeds.Seeds = append(seeds.Seeds, simName(i))
	}
	cfg.init = func(i int) Init {
		if i < cfg.hosts {
			return seeds
		}
		return Init{Mode: InitObserver}
	}
	n := newNetwork(t, cfg)
	n.run(time.Second)
	return n
}

// addUser starts a host with one container, and returns its index.
func (n *network) addUser() int {
	i := len(n.hosts)
	n.hosts = append(n.hosts, &simHost{name: simName(i), disk: map[string][]byte{}, replies: map[ReqID]Reply{}})
	n.restart(n.hosts[i])
	n.alloc(i, "first", n.cfg.rng)
	n.run(time.Second)
	return i
}

func (n *network) reboot(i int) {
	n.crash(n.hosts[i], Tick{})
	n.restart(n.hosts[i])
}

// isolate cuts one host off, or none if i is negative.
func (n *network) isolate(i int) {
	n.cut(func(j int) int { return map[int]int{i: 1}[j] })
}

func TestVanishedObserversTakeLittle(t *testing.T) {
	n := served(t, simConfig{hosts: 1, rng: wide})
	for range 38 {
		n.kill(n.addUser())
	}
	if lost := 1<<20 - n.hosts[0].core.space.size; lost > 38*256 {
		t.Errorf("%d addresses are lost", lost)
	}
}

func TestObserversOutvoteNobody(t *testing.T) {
	for name, then := range map[string]func(*network){
		"at once": func(*network) {},
		"after a restart": func(n *network) {
			n.reboot(0)
			n.reboot(1)
		},
		"on a later server": func(n *network) {
			n.cfg.init = func(int) Init { return Init{Count: 9} }
			n.addUser()
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := served(t, simConfig{hosts: 2, rng: wide, reclaim: 10 * time.Minute})
			for range 3 {
				n.kill(n.addUser())
			}
			then(n)
			for minute := range 12 {
				n.run(time.Minute)
				for i, h := range n.hosts {
					if !h.dead {
						n.alloc(i, fmt.Sprint("c", minute), wide)
					}
					if !h.dead && len(h.core.voters()) != len(n.hosts)-3 {
						n.fail("host%d counts %v", i+1, h.core.voters())
					}
				}
			}
			if owners := n.hosts[0].core.owners; len(owners) != len(n.hosts)-3 {
				n.fail("the owners are %v", owners)
			}
		})
	}
}

func TestTurnoverDoesNotBlockReclaiming(t *testing.T) {
	n := served(t, simConfig{hosts: 2, rng: wide, reclaim: 5 * time.Minute})
	for range 30 {
		n.kill(n.addUser())
		n.run(20 * time.Second)
		c := n.hosts[0].core
		for name, since := range c.peers.away {
			if n.now.Sub(since) > 6*time.Minute {
				n.fail("%s is not reclaimed", name)
			}
		}
	}
}

func TestFencedHostGrantsNoClaims(t *testing.T) {
	n := served(t, simConfig{hosts: 3, rng: narrow, reclaim: 10 * time.Minute, timeout: time.Minute})
	n.cfg.reclaim = 0 // so the guest still asks
	guest := n.addUser()
	n.cut(func(i int) int { return min(i%guest, 1) })
	n.run(8 * time.Minute)
	n.expectFault(guest, time.Second, claimOf(2, "a", "10.32.0.5/24"), 2, "not granting")
	if r, done := n.do(0, 10*time.Second, claimOf(2, "b", "10.32.0.5/24"), 2); done {
		n.fail("the claim is answered: %+v", r)
	}
	n.isolate(-1)
	n.run(5 * time.Second)
	if len(n.hosts[0].replies[2].CIDRs) != 1 {
		n.fail("the claim still waits")
	}
}

func TestShareGrowsAheadOfUse(t *testing.T) {
	const subnet = "10.32.0.0/20"
	n := served(t, simConfig{hosts: 1, rng: subnet})
	i := n.addUser()
	for used := range uint64(400) {
		if _, done := n.do(i, 0, Allocate{ID: 2, OwnerID: fmt.Sprint(used), Subnet: netip.MustParsePrefix(subnet)}, 2); !done {
			n.fail("container %d waits for another host", used)
		}
		if size := n.hosts[i].core.space.size; size > max(64, 4*used) {
			n.fail("%d addresses for %d containers", size, used)
		}
		n.run(100 * time.Millisecond)
	}
}

// Hosts come to rest beside an owner that has never told its role, and beside a judge that does not answer.
func TestNoChatterAtRest(t *testing.T) {
	n := served(t, simConfig{hosts: 2, rng: narrow, reclaim: time.Minute, timeout: time.Hour})
	guest := n.addUser()
	n.must(guest, claimOf(2, "a", "10.32.0.5/24"), 2)
	expectRest := func() {
		t.Helper()
		n.run(5 * time.Minute)
		before := n.steps
		n.run(10 * time.Minute)
		if steps := n.steps - before; steps > 700 {
			n.fail("%d steps in ten minutes", steps)
		}
	}
	expectRest()
	for i := range uint32(2) {
		n.hosts[0].core.give(Member{simName(8 + int(i)), 1}, []span{{0x0a200001 + i, 0x0a200001 + i}})
	}
	expectRest()
	if len(n.hosts[1].core.voters()) != 4 {
		n.fail("owners without a role must count")
	}
	n.cfg.loss = 1
	n.reboot(guest)
	expectRest()
}

func TestSingleServerIsCutOff(t *testing.T) {
	n := served(t, simConfig{hosts: 1, rng: narrow, reclaim: time.Minute, timeout: time.Minute})
	loser := n.addUser()
	keeper := n.addUser()
	lost := n.alloc(loser, "first", narrow)
	kept := n.alloc(keeper, "first", narrow)
	n.isolate(0)
	n.expectWaiting(loser, "this host is ephemeral")
	n.run(time.Minute)
	n.expectFault(0, time.Second, claimOf(2, "a", lost), 2, "first on host2")
	n.run(10 * time.Second)
	n.must(0, claimOf(2, "a", lost), 2)
	n.isolate(-1)
	n.must(loser, Confirm{ID: 3}, 3)
	if got := n.hosts[loser].core.view().Revoked; len(got) != 1 || !strings.Contains(got[0].Other, "a on host1") {
		n.fail("revoked: %v", got)
	}
	n.must(keeper, Confirm{ID: 3}, 3)
	if got := n.hosts[keeper].core.view().Revoked; len(got) > 0 {
		n.fail("revoked: %v", got)
	}
	n.expectFault(0, time.Second, claimOf(2, "b", kept), 2, "first on host3")
}

// Another server tells a returning peer that its address was lent again, while their judge is down.
func TestReturnWithoutJudge(t *testing.T) {
	const address = "10.32.0.9/24"
	n := served(t, simConfig{hosts: 2, rng: narrow, timeout: time.Minute})
	loser := n.addUser()
	keeper := n.addUser()
	n.must(loser, claimOf(2, "old", address), 2)
	n.isolate(loser)
	n.run(2 * time.Minute)
	n.must(keeper, claimOf(2, "new", address), 2)
	n.run(time.Second)
	n.kill(0)
	n.isolate(-1)
	for i, want := range map[int]int{loser: 1, keeper: 0} {
		n.must(i, Confirm{ID: 3}, 3)
		if got := n.hosts[i].core.view().Revoked; len(got) != want {
			n.fail("revoked on host%d: %v", i+1, got)
		}
	}
}

// A request that was lost with its connection is repeated within the four seconds that Docker waits.
func TestLostRequestIsRepeated(t *testing.T) {
	n := served(t, simConfig{hosts: 1, rng: narrow, timeout: time.Minute})
	h := n.hosts[n.addUser()]
	n.cfg.loss = 1
	n.step(h, claimOf(2, "db", "10.32.0.9/24"))
	n.cfg.loss = 0
	n.run(3 * time.Second)
	if len(h.replies[2].CIDRs) != 1 {
		n.fail("the reply is %+v", h.replies[2])
	}
}
