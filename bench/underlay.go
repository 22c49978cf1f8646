package main

import (
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/netns-tests/lab"
)

// underlay describes the network between the two hosts.
type underlay struct {
	name  string
	about string
	mtu   int
	plain bool          // no segmentation offloads on the link
	loss  float64       // per cent of the frames, each way
	delay time.Duration // each way
	slow  uint64        // rate limit in bits per second, with a queue of slowQueue
	apart bool          // each host is pinned to its own processor
	busy  bool          // other programs keep all processors busy
	alone bool          // no underlay at all: both containers are on one host
	user  bool          // like alone, with a rootless container as the receiver
	works string        // the default works

	special func(*plan) (figures, error) // if set, runs instead of the contenders and works
	takes   time.Duration                // estimated duration of special
	show    func(figures) string         // formats special's figures as Markdown
	asked   bool                         // measured only if it is named
}

const (
	everything = "all"
	slowQueue  = 20 * time.Millisecond
)

func underlays() []underlay {
	const lossy = "tcp1,rr"
	return []underlay{
		{name: "V1500", mtu: 1500, works: everything, about: "plain veth: super-frames pass uncut, an ideal network card"},
		{name: "N1500", mtu: 1500, plain: true, works: everything, about: "segmentation offloads off, every frame fits 1,500 bytes: a plain network card"},
		{name: "V9000", mtu: 9000, works: "tcp1,tcp4", about: "V1500 with an MTU of 9,000"},
		{name: "N9000", mtu: 9000, plain: true, works: "tcp1,tcp4", about: "N1500 with an MTU of 9,000"},
		{name: "N1500-loss0.1", mtu: 1500, plain: true, loss: 0.1, works: lossy, about: "N1500 through a bridge that drops 0.1 % of the frames each way"},
		{name: "N1500-loss1", mtu: 1500, plain: true, loss: 1, works: lossy, about: "N1500 through a bridge that drops 1 % of the frames each way"},
		{name: "N1500-20ms", mtu: 1500, plain: true, delay: 10 * time.Millisecond, works: lossy, about: "N1500 through a relay that holds each frame for 10 ms: 20 ms more per round trip"},
		{name: "slow", mtu: 1500, plain: true, slow: 200e6, works: "tcp1,beside", about: "200 Mbit/s, and a queue of 20 ms before it: an uplink with its modem"},
		{name: "N1500-apart", mtu: 1500, plain: true, apart: true, asked: true, works: "tcp1,rr,beside,cps", about: "N1500, each host with a processor of its own: what a change gains on a machine that it does not share"},
		{name: "busy", mtu: 1500, plain: true, busy: true, asked: true, works: "rr,cps", about: "N1500, with a program on each processor that never sleeps: a loaded server"},
		{name: "one-host", mtu: 1500, alone: true, works: "tcp1,tcp4,rr", about: "both containers on one host"},
		{name: "one-user", mtu: 1500, user: true, works: "tcp1,tcp4,reverse", about: "a user's container, from another one or from the host"},
		{name: "idlepeers", about: "anonymous memory of a daemon with 2, 12 and 32 connected peers, through user space", special: idlePeers, takes: idlePeersTime, show: renderIdlePeers},
		{name: "idlecpu", about: "processor time of daemons that have nothing to carry", special: idleCPU, takes: idleCPUTime, show: renderIdleCPU, asked: true},
		{name: "restart", about: "the longest gap in a stream of pings through user space while a daemon restarts", special: restarts, takes: restartTime, show: renderRestarts, asked: true},
		{name: "containers", about: "a restart of a daemon with 5, 200 and 1,000 containers", special: crowdedRestarts, takes: crowdedTime, show: renderCrowded, asked: true},
	}
}

func (u underlay) key() string { return u.name }

// join returns the function that sets up a contender on this underlay, or nil if the contender does not support it.
func (u underlay) join(e entry) func(*contender) error {
	switch {
	case u.user:
		return e.joinUser
	case u.alone:
		return e.joinAlone
	}
	return e.join
}

// build creates the hosts and the network between them.
func (u underlay) build() (*lab.Lab, error) {
	cfg := lab.Config{Hosts: 2, MTU: u.mtu, Plain: u.plain, Direct: u.loss == 0 && u.delay == 0}
	if u.alone || u.user {
		cfg.Hosts, cfg.Direct = 1, false
	}
	l, err := lab.New(cfg)
	if err != nil {
		return nil, err
	}
	if u.loss > 0 {
		err = l.Loss(u.loss)
	}
	if u.slow > 0 {
		for _, h := range l.Hosts {
			err = errors.Join(err, h.Rate("eth0", u.slow, slowQueue))
		}
	}
	if u.apart {
		for i, h := range l.Hosts {
			h.Processors = processor(i)
		}
	}
	return l, err
}

// load starts the underlay's other programs, if it has any. They run until stop is called.
func (u underlay) load() (stop func(), err error) {
	var running []*exec.Cmd
	stop = func() {
		for _, cmd := range running {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		}
	}
	for i := 0; u.busy && i < runtime.NumCPU() && err == nil; i++ {
		cmd := exec.Command("sh", "-c", "while :; do :; done")
		if err = cmd.Start(); err == nil {
			running = append(running, cmd)
			err = unix.SchedSetaffinity(cmd.Process.Pid, processor(i))
		}
	}
	return stop, err
}

// processor returns the set of one processor. i may exceed their number.
func processor(i int) *unix.CPUSet {
	var set unix.CPUSet
	set.Set(i % runtime.NumCPU())
	return &set
}

// relayCoalesce is how long a host's interface batches the frames that the relay sends one at a time. Without batching, the kernel would
// process each frame separately and the relay's throughput would halve.
const relayCoalesce = 50 * time.Microsecond

// startRelay replaces the bridge between the hosts with the relay program:
//
//	eth0 ═══ h1 ── relay ── h2 ═══ eth0
//
// A packet socket needs complete frames with checksums, so all offloads are turned off. The relay is part of the underlay, so its CPU time
// is not charged to the contender.
func startRelay(c *contender, u underlay, m *meter) error {
	program, err := find(c.programs, "relay")
	if err != nil {
		return err
	}
	under := c.lab.Under
	for _, h := range c.lab.Hosts {
		port := fmt.Sprintf("h%d", h.Index)
		err := errors.Join(
			under.WithLink(port, func(h *netlink.Handle, l netlink.Link) error { return h.LinkSetNoMaster(l) }),
			lab.SetFeatures(under, port, map[string]bool{"rx-gro": false, "tx-checksum-ip-generic": false}),
			lab.SetFeatures(h.NS, "eth0", map[string]bool{"tx-checksum-ip-generic": false, "tx-scatter-gather": false}),
			lab.Coalesce(h.NS, "eth0", relayCoalesce))
		if err != nil {
			return err
		}
	}
	cmd := exec.Command(program, "-delay", u.delay.String(), "h1", "h2")
	if err := c.start(under, cmd); err != nil {
		return fmt.Errorf("start relay: %w", err)
	}
	return m.exclude(cmd.Process.Pid)
}
