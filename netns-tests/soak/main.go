// Command soak injects faults into a network for a long time and reports how it recovered. The faults are killed, stalled and starved
// daemons, reboots, disconnected hosts, partitions, blocked UDP, MTU black holes, address changes and packet loss. After each fault, every
// container must reach every other again. While daemons are stalled or starved, the kernel path must lose nothing. The command changes
// nothing outside its own namespaces and cgroups.
//
//	soak [-for 10m] [-hosts 6] [-seed N] [-faults REGEXP] [-report FILE]
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"weave.example/weave/netns-tests/lab"
)

func main() { os.Exit(lab.Main(run)) }

func run() int {
	length := flag.Duration("for", 10*time.Minute, "how long")
	hosts := flag.Int("hosts", 6, "how many hosts, at least 4")
	seed := flag.Uint64("seed", uint64(time.Now().UnixNano()), "of what happens when")
	report := flag.String("report", "", "also append the summary to this file")
	flag.Func("faults", "inject only the faults whose names match this regular expression", keepTroubles)
	flag.Parse()
	s := &soak{
		began: time.Now(), length: *length, seed: *seed, out: os.Stdout,
		rng: rand.New(rand.NewPCG(*seed, 1)), took: map[string][]time.Duration{},
	}
	err := s.build(max(*hosts, 4))
	if err == nil {
		err = s.play()
	}
	s.summary(os.Stdout)
	if *report != "" {
		err = errors.Join(err, s.write(*report))
	}
	if s.lab != nil {
		err = errors.Join(err, s.lab.Close())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
		return 1
	}
	return 0
}

// soak is the state of one run.
type soak struct {
	began  time.Time
	length time.Duration
	seed   uint64
	out    io.Writer
	rng    *rand.Rand
	lab    *lab.Lab
	conts  []*lab.Container
	ips    []string // of the containers

	relieve func() // ends a stall or starvation; nil during other faults

	took   map[string][]time.Duration // recovery times, by name of the fault
	faults []string
	moved  int    // number of address changes so far
	memory [2]int // resident KB of the largest daemon, at the start and at the end
}

func (s *soak) build(n int) error {
	var err error
	if s.lab, err = lab.New(lab.Config{Hosts: n}); err != nil {
		return err
	}
	for i, h := range s.lab.Hosts {
		args := launchArgs(h)
		if i > 0 {
			args = append(args, s.lab.Hosts[0].IP, s.lab.Hosts[i-1].IP)
		}
		if err := command(h, args...); err != nil {
			return err
		}
		s.conts, s.ips = append(s.conts, nil), append(s.ips, fmt.Sprintf("10.2.1.%d", h.Index))
		if err := s.attach(h); err != nil {
			return err
		}
	}
	return nil
}

// trusting reports whether a host trusts the underlay. Two such hosts take the kernel path also on a kernel that cannot encrypt it.
func trusting(h *lab.Host) bool { return h.Index%2 == 1 }

func launchArgs(h *lab.Host) []string {
	args := []string{"launch", "--password", "soak"}
	if trusting(h) {
		args = append(args, "--trusted-subnets", "10.99.0.0/24")
	}
	return args
}

// attach gives a host a new container.
func (s *soak) attach(h *lab.Host) error {
	c, err := h.NewContainer()
	if err != nil {
		return err
	}
	s.conts[h.Index-1] = c
	return command(h, "attach", s.ips[h.Index-1]+"/24", c.Name)
}

// play injects one fault after another until the time is up.
func (s *soak) play() error {
	if err := s.allWell(time.Minute); err != nil {
		return fmt.Errorf("before any trouble: %w", err)
	}
	s.memory[0] = s.largest()
	for time.Since(s.began) < s.length {
		t := troubles[s.rng.IntN(len(troubles))]
		h := s.lab.Hosts[s.rng.IntN(len(s.lab.Hosts))]
		fmt.Fprintf(s.out, "[%6.1fs] %s, host%d\n", time.Since(s.began).Seconds(), t.name, h.Index)
		if err := t.begin(s, h); errors.Is(err, lab.ErrNoQuota) {
			fmt.Fprintln(s.out, "          left out:", err)
			continue
		} else if err != nil {
			return fmt.Errorf("%s: %w", t.name, err)
		}
		if lost := s.during(t.lasts); lost > 0 {
			s.fault("during "+t.name, fmt.Errorf("the kernel path lost %d pings", lost))
		}
		if err := t.end(s, h); err != nil {
			return fmt.Errorf("%s: %w", t.name, err)
		}
		over := time.Now()
		if err := s.allWell(2 * time.Minute); err != nil {
			s.fault("after "+t.name, err)
			continue
		}
		s.took[t.name] = append(s.took[t.name], time.Since(over))
	}
	s.memory[1] = s.largest()
	for _, h := range s.lab.Hosts {
		s.faults = append(s.faults, lab.Crashes(h.Log())...)
	}
	if len(s.faults) > 0 {
		return fmt.Errorf("%d faults", len(s.faults))
	}
	return nil
}

func (s *soak) fault(when string, err error) {
	s.faults = append(s.faults, fmt.Sprintf("%s at %.0fs: %v", when, time.Since(s.began).Seconds(), err))
	fmt.Fprintln(s.out, "         ", s.faults[len(s.faults)-1])
}

// during sends pings for the duration of a fault. It returns how many were lost on the kernel path while only daemons were sick. Others
// are allowed to fail.
func (s *soak) during(d time.Duration) (lost int) {
	for until := time.Now().Add(d); time.Now().Before(until); {
		a, b := s.rng.IntN(len(s.conts)), s.rng.IntN(len(s.conts))
		if s.relieve == nil || !trusting(s.lab.Hosts[a]) || !trusting(s.lab.Hosts[b]) {
			_, _ = s.conts[a].Ping(s.ips[b], 1000, 100*time.Millisecond)
		} else if _, err := s.conts[a].Ping(s.ips[b], 1000, time.Second); err != nil && a != b {
			lost++
		}
	}
	return lost
}

// awaitKernelPaths waits until the trusting hosts are back on the kernel path after the previous fault.
func (s *soak) awaitKernelPaths() {
	err := lab.Eventually(time.Minute, func() error {
		for _, h := range s.lab.Hosts {
			if out := h.Weave("status", "connections").Stdout; trusting(h) && strings.Count(out, " fastdp ") < (len(s.lab.Hosts)-1)/2 {
				return fmt.Errorf("host%d lacks a kernel path:\n%s", h.Index, out)
			}
		}
		return nil
	})
	if err != nil {
		s.fault("between faults", err)
	}
}

// allWell waits until every container reaches every other, with small and with full-size packets.
func (s *soak) allWell(limit time.Duration) error {
	for _, size := range []int{56, 1348} {
		for i, from := range s.conts {
			for k, to := range s.ips {
				if i == k {
					continue
				}
				err := lab.Eventually(limit, func() error {
					_, err := from.Ping(to, size, 300*time.Millisecond)
					return err
				})
				if err != nil {
					return fmt.Errorf("host%d does not reach host%d: %w", i+1, k+1, err)
				}
			}
		}
	}
	return nil
}
