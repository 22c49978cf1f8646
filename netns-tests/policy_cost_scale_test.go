//go:build scale

package netnstests

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

const (
	costContainers = 200
	costRules      = 100
	costGroups     = 20
)

// A costHost has costContainers labelled containers, spread over its default network and some separate ones.
type costHost struct {
	*lab.Host
	near, far       *lab.Container // in the default network: on this host, and on the other
	nearIP, farIP   string
	joined, version int
}

func newCostHost(t *testing.T, networks int) *costHost {
	t.Helper()
	l := mesh(t, lab.Config{Hosts: 2}, "--no-fastdp")
	h := &costHost{Host: l.Hosts[0]}
	creator := meeting{dir: t.TempDir()}
	names := []string{"weave"}
	for i := range networks {
		names = append(names, fmt.Sprint("net", i))
		creator.create(t, h.Host, names[i+1], fmt.Sprintf("10.9.%d.0/24", i))
	}
	for i := range costContainers {
		c, err := h.NewContainer()
		must(t, err)
		h.join(t, c, names[i%len(names)])
	}
	h.near, h.nearIP = attached(t, h.Host)
	h.far, h.farIP = attached(t, l.Hosts[1])
	pings(t, h.near, h.farIP, settle)
	return h
}

// join attaches a container with the label of a group, and returns its ID.
func (h *costHost) join(t *testing.T, c *lab.Container, network string) string {
	t.Helper()
	h.joined++
	id := fmt.Sprint("c", h.joined)
	joins(t, h.Host, map[string]any{
		"Container": id, "Interface": "eth0", "Namespace": c.Path(), "Name": id, "Network": network,
		"Labels": map[string]string{"tier": fmt.Sprint(h.joined % costGroups)},
	})
	return id
}

// setPolicy sets a policy that differs from the last in one rule.
func (h *costHost) setPolicy(t *testing.T) {
	t.Helper()
	h.version++
	var b strings.Builder
	for i := range costGroups {
		fmt.Fprintf(&b, "group g%d label tier=%d\n", i, i)
	}
	for i := range costRules - 2 {
		fmt.Fprintf(&b, "allow g%d -> g%d tcp %d\n", i%costGroups, (7*i+1)%costGroups, 1000+i)
	}
	fmt.Fprintf(&b, "allow g0 -> g1 udp %d\nallow * -> * icmp\ndefault deny\n", 1000+h.version)
	good(t, h.Policy(b.String()))
}

// cost returns the daemon's mean processor time for some work, including what it does just afterwards.
func (h *costHost) cost(t *testing.T, work func()) time.Duration {
	t.Helper()
	const rounds = 20
	pid, err := h.DaemonPID()
	must(t, err)
	h.awaitIdle(t, pid)
	before := lab.ProcessorTime(pid)
	for range rounds {
		work()
		h.awaitIdle(t, pid)
	}
	return ((lab.ProcessorTime(pid) - before) / rounds).Round(100 * time.Microsecond)
}

// awaitIdle waits until the daemon has used little processor time for a moment.
func (h *costHost) awaitIdle(t *testing.T, pid int) {
	t.Helper()
	eventually(t, settle, func() error {
		before := lab.ProcessorTime(pid)
		return lab.Steadily(150*time.Millisecond, func() error {
			if used := lab.ProcessorTime(pid) - before; used > 5*time.Millisecond {
				return fmt.Errorf("the daemon has used %v, want it idle", used)
			}
			return nil
		})
	})
}

// Measures the processor time of an attach and a detach under a policy, alone and beside 16 networks. The container sends a packet.
func TestPolicyCostOfAttach(t *testing.T) {
	area.In(t, area.Long)
	for _, networks := range []int{0, 16} {
		t.Run(fmt.Sprint(networks), func(t *testing.T) {
			h := newCostHost(t, networks)
			h.setPolicy(t)
			c, err := h.NewContainer()
			must(t, err)
			cost := h.cost(t, func() {
				id := h.join(t, c, "weave")
				pings(t, c, h.nearIP, soon)
				leaves(t, h.Host, id, "eth0")
			})
			t.Logf("attach and detach beside %d networks: %v", networks, cost)
		})
	}
}

// Measures the pause of traffic through a daemon that crashes with 24 networks, without a policy and with one.
func TestPolicyCostOfCrash(t *testing.T) {
	area.In(t, area.Long)
	h := newCostHost(t, 24)
	pause := func() time.Duration {
		var gaps []time.Duration
		for range 5 {
			run(t, h.Host, "stop") // a new supervisor restarts the daemon without delay
			launch(t, h.Host, "--resume")
			pid, err := h.DaemonPID()
			must(t, err)
			h.awaitIdle(t, pid)
			gap, err := h.near.Gap(h.farIP, time.Second, time.Minute, func() error { return kill(pid) })
			must(t, err)
			gaps = append(gaps, gap)
		}
		return median(gaps)
	}
	without := pause()
	h.setPolicy(t)
	with := pause()
	t.Logf("a crash's pause: %v with a policy ÷ %v without = %.1f", with, without, with.Seconds()/without.Seconds())
}

// Measures the processor time of a policy set that changes one rule, with 5 networks and with 50.
func TestPolicyCostOfSet(t *testing.T) {
	area.In(t, area.Long)
	costs := map[int]time.Duration{}
	for _, networks := range []int{5, 50} {
		t.Run(fmt.Sprint(networks), func(t *testing.T) {
			h := newCostHost(t, networks)
			h.setPolicy(t)
			costs[networks] = h.cost(t, func() { h.setPolicy(t) })
		})
	}
	t.Logf("policy set: %v with 50 networks ÷ %v with 5 = %.1f", costs[50], costs[5], costs[50].Seconds()/costs[5].Seconds())
}
