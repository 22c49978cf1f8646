package netnstests

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

const foundersPolicy = "allow * -> * icmp\ndefault deny\n"

// A joinHistory is a network whose hosts come and go. The seed decides the steps, but not the outcome of their races.
type joinHistory struct {
	t       *testing.T
	rng     *rand.Rand
	lab     *lab.Lab
	began   time.Time
	window  time.Duration // within which a disturbance begins; it follows the speed of the first join
	members []historyMember
	outside []*lab.Host // without a state
}

// A historyMember is a host of the network, with a container that must keep its address.
type historyMember struct {
	*lab.Host
	container *lab.Container
	address   string
}

// A disturbance happens during a join. It runs in the test's goroutine, and leaves all members running and reachable.
type disturbance struct {
	name string
	do   func(joiner, inviter *lab.Host)
}

// Hosts with a past join a network while others leave, die or rotate its password. After each step there is one network, with its first
// policy, a common password and all live hosts.
func TestHistoryOfJoins(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	seed, _ := strconv.ParseUint(os.Getenv("RAPID_SEED"), 10, 64) // 0 if unset
	t.Logf("RAPID_SEED=%d", seed)
	l := newLab(t, lab.Config{Hosts: 5})
	s := &joinHistory{t: t, rng: rand.New(rand.NewPCG(seed, 0)), lab: l, began: time.Now(), outside: slices.Clone(l.Hosts[1:])}
	launch(t, l.Hosts[0])
	good(t, l.Hosts[0].Policy(foundersPolicy))
	s.enrol(l.Hosts[0])
	calm := disturbance{"nothing", func(_, _ *lab.Host) {}}
	rotation := disturbance{"a rotation", func(_, _ *lab.Host) { s.try(s.pick(nil), "password", "rotate") }}
	deck := []disturbance{
		rotation, rotation, rotation,
		{"a leave", func(_, inviter *lab.Host) { s.leave(s.pick(inviter)) }},
		{"a removal", func(_, inviter *lab.Host) { s.remove(s.pick(inviter)) }},
		{"a crash of the inviter", func(_, inviter *lab.Host) { crashDaemon(t, inviter) }},
		{"a power failure of a member", func(_, inviter *lab.Host) { s.rotateWithout(s.pick(inviter)) }},
		{"a power failure of the joiner", func(joiner, _ *lab.Host) { must(t, joiner.KillAll()) }},
		{"a split", func(_, _ *lab.Host) { s.split() }},
	}
	s.join(calm)
	for _, i := range s.rng.Perm(len(deck)) {
		s.join(deck[i])
		for len(s.outside) == 0 || len(s.members) > 2 && s.rng.IntN(3) == 0 {
			depart := []func(*lab.Host){s.leave, s.remove}[s.rng.IntN(2)]
			depart(s.pick(nil))
			s.check()
		}
	}
	for _, m := range s.members { // an open connection could hide that a host is locked out
		must(t, m.KillAll())
	}
	for _, m := range s.members {
		good(t, m.Weave("launch", "--resume"))
	}
	s.check()
}

func (s *joinHistory) log(h *lab.Host, format string, args ...any) {
	s.t.Logf("%4.1fs host%d: %s", time.Since(s.began).Seconds(), h.Index, fmt.Sprintf(format, args...))
}

// try runs and logs a command that may fail.
func (s *joinHistory) try(h *lab.Host, args ...string) lab.Result {
	r := h.Weave(args...)
	s.log(h, "%s: %d %s", strings.Join(args, " "), r.RC, strings.TrimSpace(complaints(r)))
	return r
}

// pick returns a random member other than except.
func (s *joinHistory) pick(except *lab.Host) *lab.Host {
	for {
		if h := s.members[s.rng.IntN(len(s.members))].Host; h != except {
			return h
		}
	}
}

// enrol adds a host that has joined to the members.
func (s *joinHistory) enrol(h *lab.Host) {
	c, address := attached(s.t, h)
	if slices.ContainsFunc(s.members, func(m historyMember) bool { return m.address == address }) {
		s.t.Fatalf("host%d has allocated %s, which is in use", h.Index, address)
	}
	s.members = append(s.members, historyMember{h, c, address})
}

// strike takes a host off the members, and ends its container.
func (s *joinHistory) strike(h *lab.Host) {
	i := slices.IndexFunc(s.members, func(m historyMember) bool { return m.Host == h })
	must(s.t, s.members[i].container.Close())
	s.members = slices.Delete(s.members, i, i+1)
	s.outside = append(s.outside, h)
}

func (s *joinHistory) leave(h *lab.Host) {
	s.strike(h)
	good(s.t, s.try(h, "leave"))
}

func (s *joinHistory) remove(h *lab.Host) {
	dead := name(s.t, h)
	s.strike(h)
	wipe(s.t, h)
	s.log(h, "is dead")
	good(s.t, s.try(s.pick(nil), "remove", "--force", dead))
}

// rotateWithout tries a rotation while a member is down, which must not lock it out.
func (s *joinHistory) rotateWithout(h *lab.Host) {
	must(s.t, h.KillAll())
	s.try(s.pick(h), "password", "rotate")
	good(s.t, s.try(h, "launch", "--resume"))
}

// split divides all hosts at random, for up to three seconds.
func (s *joinHistory) split() {
	var sides [2][]*lab.Host
	for i, at := range s.rng.Perm(len(s.lab.Hosts)) {
		sides[i%2] = append(sides[i%2], s.lab.Hosts[at])
	}
	must(s.t, s.lab.Partition(sides[:]...))
	<-time.After(time.Second + s.upTo(2*time.Second))
	must(s.t, s.lab.Partition())
}

func (s *joinHistory) upTo(d time.Duration) time.Duration {
	return time.Duration(s.rng.Float64() * float64(d))
}

// givePast launches a lone host with a newer policy than the network's, and returns its container. That may have a member's address.
func (s *joinHistory) givePast(h *lab.Host) *lab.Container {
	launch(s.t, h)
	good(s.t, h.Policy("default deny\n"))
	if s.rng.IntN(2) == 0 {
		good(s.t, s.try(h, "policy", "clear"))
	}
	c, err := h.NewContainer()
	must(s.t, err)
	switch s.rng.IntN(3) {
	case 0:
		good(s.t, s.try(h, "attach", c.Name))
	case 1:
		good(s.t, s.try(h, "attach", s.members[0].address+"/12", c.Name))
	}
	return c
}

// portrait describes all that a failed join must leave as it was.
func (s *joinHistory) portrait(h *lab.Host) string {
	all := []string{name(s.t, h), strings.Join(hostStates(h), ", ")}
	for _, command := range []string{"policy show", "password list", "status targets", "ps"} {
		all = append(all, h.Weave(strings.Fields(command)...).Stdout)
	}
	return strings.Join(all, "\n")
}

// join brings a host with a past into the network. The first attempt is disturbed, and may fail. The second must succeed.
func (s *joinHistory) join(d disturbance) {
	h := s.outside[0]
	s.outside = s.outside[1:]
	old := s.givePast(h)
	before := s.portrait(h)
	inviter := s.pick(nil)
	way := [][]string{{"join"}, {"join", "--force"}, {"launch", "--join"}}[s.rng.IntN(3)]
	if way[0] == "launch" {
		good(s.t, h.Weave("stop"))
	}
	s.log(h, "joins at host%d, during %s", inviter.Index, d.name)
	command := append(way, invitationOf(s.t, inviter))
	var r lab.Result
	var attempt sync.WaitGroup
	defer attempt.Wait()
	attempt.Go(func() { r = s.try(h, command...) })
	<-time.After(s.upTo(s.window))
	d.do(h, inviter)
	attempt.Wait()
	s.window = cmp.Or(s.window, r.Took*2/3)

	killed := strings.HasSuffix(d.name, "of the joiner")
	if killed {
		must(s.t, h.KillAll()) // the first may have come before the command began
	}
	if killed || r.RC != 0 && way[0] == "launch" {
		good(s.t, s.try(h, "launch", "--resume"))
	}
	if r.RC != 0 {
		if after := s.portrait(h); after != before && !killed {
			s.t.Fatalf("a failed join has changed host%d from\n%s\nto\n%s", h.Index, before, after)
		}
		good(s.t, s.try(h, "join", "--force", invitationOf(s.t, inviter)))
	}
	s.enrol(h)
	s.check()
	good(s.t, h.Weave("detach", old.Name))
	must(s.t, old.Close())
}

// hostStates returns the sorted nicknames and states in a host's list of hosts.
func hostStates(h *lab.Host) (states []string) {
	var list []struct{ NickName, State string }
	_ = json.Unmarshal([]byte(h.Weave("hosts", "--json").Stdout), &list) // an empty list matches nothing
	for _, one := range list {
		states = append(states, one.NickName+" "+one.State)
	}
	slices.Sort(states)
	return states
}

// check waits until all members list exactly each other, share a password, have the first policy, and reach each other's containers.
func (s *joinHistory) check() {
	s.t.Helper()
	var want []string
	for _, m := range s.members {
		want = append(want, fmt.Sprintf("host%d up", m.Index))
	}
	slices.Sort(want)
	shared := fmt.Sprintf(" %d of %[1]d ", len(want))
	for _, m := range s.members {
		eventually(s.t, settle, func() error {
			if got := hostStates(m.Host); !slices.Equal(got, want) {
				return fmt.Errorf("host%d lists %q, want %q; the range:\n%s", m.Index, got, want, m.Weave("status", "ipam").Stdout)
			}
			if r := m.Weave("password", "list"); !strings.Contains(r.Stdout, shared) {
				return fmt.Errorf("host%d has no password that all accept: %v", m.Index, r)
			}
			if r := m.Weave("policy", "show"); r.Stdout != foundersPolicy {
				return fmt.Errorf("host%d lacks the network's policy: %v", m.Index, r)
			}
			return nil
		})
	}
	for i, m := range s.members {
		outputHas(s.t, m.Host, "ps", " "+m.address+"/", true)
		pings(s.t, m.container, s.members[(i+1)%len(s.members)].address, settle)
	}
}
