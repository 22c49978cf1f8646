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

const lentAddress = "10.32.0.9/24"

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

// tellLoanStories runs each story, connects the debtor, and verifies whether it loses the address.
func tellLoanStories(t *testing.T, loses bool, stories map[string]func(loanStory)) {
	for name, story := range stories {
		t.Run(name, func(t *testing.T) {
			n := served(t, simConfig{hosts: 3, rng: narrow, timeout: time.Minute})
			n.addUser()
			n.addUser()
			n.must(debtor, claimOf(2, "old", lentAddress), 2)
			n.run(2 * time.Minute)
			story(loanStory{n})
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
		"paused with its clock": func(s loanStory) {
			h := s.hosts[debtor]
			paused := h.core
			s.stop(debtor)
			s.run(70 * time.Second)
			s.passOn(lender)
			h.core = paused
			h.behind = s.now.Sub(paused.now)
		},
		"the rival is unreachable": func(s loanStory) {
			s.apart(70*time.Second, debtor)
			s.passOn(bystander)
			s.stop(bystander)
		},
		"the deputy was down": func(s loanStory) {
			s.stop(deputy, witness)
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
		"cut off with a deputy, meets the lender": func(s loanStory) {
			s.apart(70*time.Second, debtor, deputy)
			s.passOn(lender)
			s.restart(s.hosts[lender])
		},
		"cut off with a deputy, meets a restarted witness": func(s loanStory) {
			s.apart(70*time.Second, debtor, deputy)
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
