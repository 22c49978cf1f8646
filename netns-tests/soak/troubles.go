package main

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/netns-tests/lab"
)

// trouble is a temporary fault on a host.
type trouble struct {
	name  string
	lasts time.Duration
	begin func(*soak, *lab.Host) error
	end   func(*soak, *lab.Host) error
}

// troubles lists the faults that play picks from at random.
var troubles = []trouble{
	{"daemon killed", 0, kill, nothing}, // its supervisor starts it again
	{"daemon stopped and launched", time.Second, stop, launch},
	{"cable out", 3 * time.Second, func(_ *soak, h *lab.Host) error { return h.Cut(true) }, func(_ *soak, h *lab.Host) error { return h.Cut(false) }},
	{"cable out for long", 20 * time.Second, func(_ *soak, h *lab.Host) error { return h.Cut(true) }, func(_ *soak, h *lab.Host) error { return h.Cut(false) }},
	{"UDP blocked", 8 * time.Second, func(_ *soak, h *lab.Host) error { return h.BlockUDP(true) }, func(_ *soak, h *lab.Host) error { return h.BlockUDP(false) }},
	{"20 % loss", 8 * time.Second, func(_ *soak, h *lab.Host) error { return h.Loss(20) }, func(_ *soak, h *lab.Host) error { return h.Loss(0) }},
	{"black hole above 700 bytes", 8 * time.Second, func(_ *soak, h *lab.Host) error { return h.BlackHole(728) }, func(_ *soak, h *lab.Host) error { return h.BlackHole(0) }},
	{"partition in halves", 8 * time.Second, halves, func(s *soak, _ *lab.Host) error { return s.lab.Partition() }},
	{"partition for long", 40 * time.Second, halves, func(s *soak, _ *lab.Host) error { return s.lab.Partition() }},
	{"only a chain of links", 8 * time.Second, chain, func(s *soak, _ *lab.Host) error { return s.lab.Join() }},
	{"another address", 3 * time.Second, readdress, nothing},
	{"reboot", 5 * time.Second, func(_ *soak, h *lab.Host) error { return h.PowerOff() }, boot},
	{"reboot of all", time.Second, everywhere(func(_ *soak, h *lab.Host) error { return h.PowerOff() }), everywhere(boot)},
	{"daemon stalled", 8 * time.Second, stall, relieve},
	{"daemon stalled for long", 45 * time.Second, stall, relieve},
	{"all daemons starved", 45 * time.Second, starve, relieve},
}

// keepTroubles removes the troubles whose names do not match a pattern.
func keepTroubles(pattern string) error {
	wanted, err := regexp.Compile(pattern)
	if err != nil {
		return err
	}
	if troubles = slices.DeleteFunc(troubles, func(t trouble) bool { return !wanted.MatchString(t.name) }); len(troubles) == 0 {
		return errors.New("no fault has such a name; see troubles.go")
	}
	return nil
}

func nothing(*soak, *lab.Host) error { return nil }

func kill(_ *soak, h *lab.Host) error {
	pid, err := h.DaemonPID()
	if err != nil {
		return err
	}
	return unix.Kill(pid, unix.SIGKILL)
}

func stop(_ *soak, h *lab.Host) error { return command(h, "stop") }

// launch relaunches a host with the current address of another host as its target.
func launch(s *soak, h *lab.Host) error {
	other := s.lab.Hosts[h.Index%len(s.lab.Hosts)]
	return command(h, append(launchArgs(h), other.IP)...)
}

func command(h *lab.Host, args ...string) error {
	if r := h.Weave(args...); r.RC != 0 || r.Err != nil {
		return fmt.Errorf("host%d: %v", h.Index, r)
	}
	return nil
}

// everywhere returns a function that calls f for each host.
func everywhere(f func(*soak, *lab.Host) error) func(*soak, *lab.Host) error {
	return func(s *soak, _ *lab.Host) (err error) {
		for _, h := range s.lab.Hosts {
			err = errors.Join(err, f(s, h))
		}
		return err
	}
}

// boot starts a host with nothing but its state.
func boot(s *soak, h *lab.Host) error {
	if err := h.PowerOn(); err != nil {
		return err
	}
	if err := command(h, "launch", "--resume"); err != nil {
		return err
	}
	return s.attach(h)
}

func stall(s *soak, h *lab.Host) (err error) {
	s.awaitKernelPaths()
	s.relieve, err = h.Stall()
	return err
}

// starve gives all daemons together 1 % of a processor.
func starve(s *soak, _ *lab.Host) error {
	s.awaitKernelPaths()
	var pids []int
	for _, h := range s.lab.Hosts {
		pid, err := h.DaemonPID()
		if err != nil {
			return err
		}
		pids = append(pids, pid)
	}
	quota, err := lab.Starve(0.01, pids...)
	if err != nil {
		return err
	}
	s.relieve = func() {
		if err := quota.Close(); err != nil {
			s.fault("after starvation", err)
		}
	}
	return nil
}

func relieve(s *soak, _ *lab.Host) error {
	s.relieve()
	s.relieve = nil
	return nil
}

func halves(s *soak, _ *lab.Host) error {
	var groups [2][]*lab.Host
	for n, i := range s.rng.Perm(len(s.lab.Hosts)) {
		groups[n%2] = append(groups[n%2], s.lab.Hosts[i])
	}
	return s.lab.Partition(groups[0], groups[1])
}

func chain(s *soak, _ *lab.Host) error {
	order := s.rng.Perm(len(s.lab.Hosts))
	var pairs [][2]int
	for i := range order[1:] {
		pairs = append(pairs, [2]int{order[i] + 1, order[i+1] + 1})
	}
	return s.lab.Join(pairs...)
}

// readdress moves a host to an unused address.
func readdress(s *soak, h *lab.Host) error {
	s.moved++
	return h.Readdress(fmt.Sprintf("10.99.0.%d", 100+s.moved%150))
}
