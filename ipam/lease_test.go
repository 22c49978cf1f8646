package ipam

import (
	"slices"
	"testing"
	"time"

	"weave.example/weave/peer"
)

// The hosts of a loanStory.
const (
	lender = iota
	deputy
	witness
	debtor
	bystander
)

const (
	lentAddress = "10.32.0.9/24"
	pauseTime   = 70 * time.Second
)

// A loanStory has three servers and two ephemeral hosts with a timeout of a minute. The debtor has lentAddress from the lender.
type loanStory struct{ *network }

// apart separates some hosts from the others, and lets time pass.
func (s loanStory) apart(d time.Duration, hosts ...int) {
	s.cut(func(i int) int { return min(slices.Index(hosts, i), 0) })
	s.run(d)
}

func (s loanStory) stop(hosts ...int) {
	for _, i := range hosts {
		s.crash(s.hosts[i], Tick{})
	}
}

// passOn gives the address to a container on another host, and stops the lender.
func (s loanStory) passOn(to int) {
	s.must(to, claimOf(2, "new", lentAddress), 2)
	s.run(time.Second)
	s.stop(lender)
}

// changeSidesLate leaves the debtor with a deputy that has long been cut off, and passes the address on.
func (s loanStory) changeSidesLate() {
	s.apart(2*time.Minute, deputy)
	s.apart(70*time.Second, debtor, deputy)
	s.passOn(lender)
}

// addServer starts a lasting host that owns nothing.
func (s loanStory) addServer(behind time.Duration) {
	s.cfg.init = func(i int) Init { return map[int]Init{debtor: {Mode: InitObserver}}[i] }
	late := &simHost{name: simName(len(s.hosts)), disk: map[string][]byte{}, group: s.hosts[deputy].group, behind: behind}
	s.hosts = append(s.hosts, late)
	s.restart(late)
	s.run(time.Second)
}

// pause stops the debtor and its clock for longer than the timeout, and resumes it after some last events.
func (s loanStory) pause(last func()) {
	h := s.hosts[debtor]
	paused := h.core
	s.stop(debtor)
	s.run(pauseTime)
	last()
	h.core = paused
	h.behind = s.now.Sub(paused.now)
}

// pauseAndReplaceServers resumes the debtor when only a server that it never met is left.
func (s loanStory) pauseAndReplaceServers(behind time.Duration) {
	s.pause(func() {
		s.addServer(behind)
		s.passOn(lender)
		s.stop(deputy, witness)
	})
}

// stepClock sets a host's clock forward while the lender is down.
func (s loanStory) stepClock(host int, by time.Duration) {
	s.stop(lender)
	s.run(12 * time.Second)
	s.hosts[host].behind -= by
	s.run(3 * time.Minute)
}

// expectFree verifies whether the lender can use the address.
func (s loanStory) expectFree(want bool) {
	s.t.Helper()
	r, done := s.do(lender, time.Second, claimOf(2, "new", lentAddress), 2)
	if free := done && r.Fault == ""; free != want {
		s.t.Fatalf("the address is free: %t (%s)", free, r.Fault)
	}
}

func newLoanStory(t *testing.T) loanStory {
	n := served(t, simConfig{hosts: 3, rng: narrow, timeout: time.Minute})
	n.addUser()
	n.addUser()
	n.must(debtor, claimOf(2, "old", lentAddress), 2)
	n.run(2 * time.Minute)
	return loanStory{n}
}

// tellLoanStories runs each story, connects the debtor, and verifies whether it loses the address.
func tellLoanStories(t *testing.T, loses bool, stories map[string]func(loanStory)) {
	for name, story := range stories {
		t.Run(name, func(t *testing.T) {
			n := newLoanStory(t)
			story(n)
			n.isolate(-1)
			for range 2 { // a restart changes nothing
				n.restart(n.hosts[debtor])
				n.must(debtor, Confirm{ID: 3}, 3)
				revoked := n.hosts[debtor].core.view().Revoked
				if slices.ContainsFunc(revoked, func(s SharedView) bool { return s.OwnerID == "old" }) != loses {
					t.Fatalf("revoked: %v", revoked)
				}
				n.crash(n.hosts[debtor], Tick{})
			}
		})
	}
}

func TestLoanThatMayHaveEndedIsRevoked(t *testing.T) {
	tellLoanStories(t, true, map[string]func(loanStory){
		"cut off": func(s loanStory) {
			s.apart(70*time.Second, debtor)
			s.passOn(lender)
		},
		"stopped": func(s loanStory) {
			s.stop(debtor)
			s.run(70 * time.Second)
			s.passOn(lender)
		},
		"paused with its clock":                                func(s loanStory) { s.pause(func() { s.passOn(lender) }) },
		"paused, meets only a new deputy":                      func(s loanStory) { s.pauseAndReplaceServers(0) },
		"paused, meets only a new deputy that is equally late": func(s loanStory) { s.pauseAndReplaceServers(pauseTime) },
		"paused and restarted, meets only a deputy that was always late": func(s loanStory) {
			s.addServer(pauseTime)
			s.pause(func() { s.passOn(lender) })
			s.stop(debtor, deputy, witness)
		},
		"paused again after its clock was corrected": func(s loanStory) {
			s.pause(func() {})
			s.apart(10 * time.Second)
			s.hosts[debtor].behind = 0
			s.run(10 * time.Second)
			s.pause(func() { s.passOn(lender) })
		},
		"paused after its clock has stepped forward beside a new lender": func(s loanStory) {
			s.must(debtor, Free{ID: 2, OwnerID: "old"}, 2)
			s.must(debtor, Free{ID: 2, OwnerID: "first"}, 2)
			s.apart(0, debtor, deputy)
			s.reboot(debtor)
			s.run(time.Second)
			s.hosts[debtor].behind = -pauseTime
			s.apart(2*time.Minute, deputy)
			s.must(debtor, claimOf(2, "old", lentAddress), 2)
			s.run(time.Second)
			s.pause(func() { s.passOn(lender) })
			s.stop(witness)
		},
		"paused after the lender's clock has stepped forward": func(s loanStory) {
			s.hosts[lender].behind = -pauseTime
			s.run(10 * time.Second)
			s.pause(func() { s.passOn(lender) })
		},
		"paused while one deputy's clock is set back": func(s loanStory) {
			s.pause(func() {
				s.passOn(lender)
				s.stop(deputy)
				s.hosts[deputy].behind = time.Hour
				s.restart(s.hosts[deputy])
			})
		},
		"paused and restarted, meets only a new deputy": func(s loanStory) {
			s.pauseAndReplaceServers(0)
			s.stop(debtor)
		},
		"paused, meets a new deputy before it misses the others": func(s loanStory) {
			s.pauseAndReplaceServers(0)
			stale := map[peer.Name]string{simName(lender): "", simName(deputy): "", simName(len(s.hosts) - 1): ""}
			s.step(s.hosts[debtor], Reachable{Peers: stale})
			s.run(time.Second)
		},
		"cut off while the deputies' clocks are set back": func(s loanStory) {
			s.apart(70*time.Second, debtor)
			s.passOn(lender)
			s.stop(deputy, witness)
			s.hosts[deputy].behind = time.Minute
			s.restart(s.hosts[deputy])
		},
		"the rival is unreachable": func(s loanStory) {
			s.apart(70*time.Second, debtor)
			s.passOn(bystander)
			s.stop(bystander)
		},
		"the deputy was down": func(s loanStory) {
			s.stop(deputy, witness)
			s.run(2 * time.Minute)
			s.apart(70*time.Second, debtor)
			s.passOn(lender)
			s.restart(s.hosts[deputy])
		},
		"the deputy is new and owns nothing": func(s loanStory) {
			s.apart(70*time.Second, debtor)
			s.cfg.init = func(i int) Init { return map[int]Init{debtor: {Mode: InitObserver}}[i] }
			late := &simHost{name: simName(len(s.hosts)), disk: map[string][]byte{}}
			s.hosts = append(s.hosts, late)
			s.apart(0, debtor)
			s.restart(late)
			s.passOn(lender)
			s.stop(deputy, witness)
		},
		"changes sides late in a split": func(s loanStory) {
			s.changeSidesLate()
			s.stop(witness)
		},
		"changes sides, meets the lender": func(s loanStory) {
			s.changeSidesLate()
			s.restart(s.hosts[lender])
		},
		"cut off with a deputy that is removed, meets a restarted witness": func(s loanStory) {
			s.apart(0, debtor, deputy)
			s.step(s.hosts[lender], Reachable{Peers: map[peer.Name]string{simName(witness): ""}, Gone: []peer.Name{simName(deputy)}})
			s.run(70 * time.Second)
			s.passOn(lender)
			s.reboot(witness)
		},
	})
}

// A lasting host without an allocator gives no verdict, but leads to the lender's containers.
func TestReturnWithoutDeputy(t *testing.T) {
	n := served(t, simConfig{hosts: 1, rng: narrow, timeout: time.Minute})
	guest := n.addUser()
	n.kill(0)
	n.run(2 * time.Minute)
	for want, peers := range []map[peer.Name]string{nil, {simName(8): "relay"}} {
		n.step(n.hosts[guest], Reachable{Peers: peers})
		n.must(guest, Confirm{ID: 3}, 3)
		if got := n.hosts[guest].core.view().Revoked; len(got) != want {
			t.Errorf("revoked beside %v: %v", peers, got)
		}
	}
}

// A host without an allocator cannot show how long a pause was.
func TestPauseWithoutDeputy(t *testing.T) {
	s := newLoanStory(t)
	s.pause(func() {
		s.passOn(lender)
		s.stop(deputy, witness)
	})
	s.step(s.hosts[debtor], Reachable{Peers: map[peer.Name]string{simName(8): "relay"}})
	s.must(debtor, Confirm{ID: 3}, 3)
	if v := s.hosts[debtor].core.view(); len(v.Revoked) != v.Active {
		t.Errorf("%d addresses, revoked: %v", v.Active, v.Revoked)
	}
}

// The judge confirms a loan that was saved without a lease.
func TestLoanWithoutLease(t *testing.T) {
	n := served(t, simConfig{hosts: 2, rng: narrow, timeout: time.Minute})
	guest := n.addUser()
	h := n.hosts[guest]
	n.crash(h, Tick{})
	delete(h.disk, keyLeases)
	n.restart(h)
	n.must(guest, Confirm{ID: 3}, 3)
	if v := h.core.view(); v.Active != 1 || len(v.Revoked) > 0 {
		t.Errorf("%d addresses, revoked: %v", v.Active, v.Revoked)
	}
}

func TestLoanOutlastsItsLender(t *testing.T) {
	tellLoanStories(t, false, map[string]func(loanStory){
		"briefly away": func(s loanStory) {
			s.apart(59*time.Second, debtor)
			s.stop(lender)
		},
		"its clock steps forward":        func(s loanStory) { s.stepClock(debtor, time.Hour) },
		"a deputy's clock steps forward": func(s loanStory) { s.stepClock(deputy, 10*time.Second) },
		"a new deputy's clock is wrong": func(s loanStory) {
			s.stop(lender)
			s.addServer(-time.Hour)
			s.run(time.Minute)
			s.stop(len(s.hosts) - 1)
		},
		"only a deputy whose clock was always ahead is left": func(s loanStory) {
			s.addServer(-time.Hour)
			s.run(time.Second)
			s.stop(lender, deputy, witness)
			s.run(3 * time.Minute)
		},
		"its clock steps forward before the lender stops": func(s loanStory) {
			s.hosts[debtor].behind = -time.Hour
			s.run(10 * time.Second)
			s.stop(lender)
			s.run(3 * time.Minute)
		},
		"renewed after a pause": func(s loanStory) {
			s.pause(func() {})
			s.apart(10 * time.Second)
			s.stop(lender)
			s.run(3 * time.Minute)
		},
		"briefly away, meets a new deputy first": func(s loanStory) {
			s.apart(0, debtor)
			s.addServer(0)
			s.stop(lender)
			s.apart(time.Second, debtor, len(s.hosts)-1)
		},
		"all others restart": func(s loanStory) {
			s.stop(lender)
			for _, i := range []int{deputy, witness, debtor} {
				s.run(2 * time.Minute)
				s.reboot(i)
			}
			s.apart(59*time.Second, debtor)
		},
		"a deputy was down": func(s loanStory) {
			s.stop(witness, lender)
			s.run(3 * time.Minute)
			s.stop(deputy)
			s.restart(s.hosts[witness])
		},
		"the deputies were cut off": func(s loanStory) {
			s.apart(3*time.Minute, deputy, witness)
			s.stop(lender)
		},
		"a deputy has missed the end of an earlier loan": func(s loanStory) {
			s.must(debtor, Free{ID: 2, OwnerID: "old"}, 2)
			s.run(time.Second)
			stale := s.hosts[bystander].core.ownLoans()
			stale.Loans = append(stale.Loans, &WireLoan{Number: 0x0a200009})
			s.step(s.hosts[deputy], Message{From: simName(bystander), Data: marshal(inTestRange(&WireMessage{Loans: stale}))})
			s.must(debtor, claimOf(2, "old", lentAddress), 2)
			s.stop(lender)
		},
		"renewed after a long absence": func(s loanStory) {
			s.apart(3*time.Minute, debtor)
			s.apart(2 * time.Second)
			s.stop(lender)
		},
	})
}

// The lender keeps a loan that a deputy may be extending, and the debtor keeps the address.
func TestLoanOutlastsSplit(t *testing.T) {
	const shareless = bystander + 1
	for name, side := range map[string][]int{
		"with all other servers":          {debtor, deputy, witness, shareless},
		"with one server":                 {debtor, deputy},
		"with a server that owns nothing": {debtor, shareless},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLoanStory(t)
			s.addServer(0)
			s.run(2 * time.Minute)
			for range 2 {
				s.apart(3*time.Minute, side...)
				s.expectFree(false)
				s.reboot(lender)
			}
			if revoked := s.hosts[debtor].core.view().Revoked; len(revoked) > 0 {
				t.Errorf("revoked: %v", revoked)
			}
			s.apart(50*time.Second, debtor)
			s.expectFree(false)
			s.run(20 * time.Second)
			s.expectFree(true)
		})
	}
}

// A removed host may be admitted again while its lease lasts.
func TestRemovalDoesNotShortenLoan(t *testing.T) {
	s := newLoanStory(t)
	s.apart(0, debtor)
	s.step(s.hosts[lender], Reachable{Peers: map[peer.Name]string{simName(deputy): "", simName(witness): ""}, Gone: []peer.Name{simName(debtor)}})
	s.must(lender, Remove{ID: 3, Peer: simName(debtor).String()}, 3)
	s.run(50 * time.Second)
	s.expectFree(false)
	s.run(20 * time.Second)
	s.expectFree(true)
}
