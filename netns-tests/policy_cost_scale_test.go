//go:build scale

package netnstests

import (
	"encoding/json"
	"fmt"
	"slices"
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
	costServices   = 50
)

// A costHost has costContainers containers, spread over its default network and some separate ones. They are replicas of costServices
// services, and have both weave.allow-from and weave.allow-out.
type costHost struct {
	*lab.Host
	near, far       *lab.Container // in the default network: on this host, and on the other
	nearIP, farIP   string
	joined, version int
	bare            bool // the containers lack those two labels
}

func newCostHost(t *testing.T, networks int) *costHost {
	t.Helper()
	return startCostHost(t, networks, false)
}

func startCostHost(t *testing.T, networks int, bare bool) *costHost {
	t.Helper()
	l := mesh(t, lab.Config{Hosts: 2}, "--no-fastdp")
	h := &costHost{Host: l.Hosts[0], bare: bare}
	creator := meeting{dir: t.TempDir()}
	names := []string{"weave"}
	for i := range networks {
		names = append(names, fmt.Sprint("net", i))
		creator.create(t, h.Host, names[i+1], fmt.Sprintf("10.9.%d.0/24", i))
	}
	for i := range costContainers {
		c, err := h.NewContainer()
		must(t, err)
		h.join(t, c, names[i%len(names)], i%costServices)
	}
	h.near, h.nearIP = attached(t, h.Host)
	h.far, h.farIP = attached(t, l.Hosts[1])
	pings(t, h.near, h.farIP, settle)
	return h
}

// join attaches a replica of a service with the label of a group, and returns its ID.
func (h *costHost) join(t *testing.T, c *lab.Container, network string, service int) string {
	t.Helper()
	h.joined++
	id := fmt.Sprint("c", h.joined)
	labels := map[string]string{
		"tier":                       fmt.Sprint(h.joined % costGroups),
		"com.docker.compose.project": fmt.Sprint("p", service/5), "com.docker.compose.service": fmt.Sprint("s", service%5),
		"com.docker.compose.container-number": fmt.Sprint(h.joined),
	}
	if !h.bare {
		labels["weave.allow-from"] = fmt.Sprintf("s%d tcp %d; p0/s0 tcp 9100", (service+1)%5, 5000+service)
		labels["weave.allow-out"] = "203.0.113.0/24 tcp 443"
	}
	joins(t, h.Host, map[string]any{"Container": id, "Interface": "eth0", "Namespace": c.Path(), "Name": id, "Network": network, "Labels": labels})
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

// Measures the processor time of an attach and a detach under a policy, alone and beside 16 networks: on a host without weave's labels, and
// with them for a replica of a known service and for a new service. The container sends a packet.
func TestPolicyCostOfAttach(t *testing.T) {
	area.In(t, area.Long)
	for _, networks := range []int{0, 16} {
		for _, kind := range []string{"without labels", "with labels"} {
			t.Run(fmt.Sprint(networks, " ", kind), func(t *testing.T) {
				h := startCostHost(t, networks, kind == "without labels")
				h.setPolicy(t)
				c, err := h.NewContainer()
				must(t, err)
				visit := func(service int) {
					id := h.join(t, c, "weave", service)
					pings(t, c, h.nearIP, soon)
					leaves(t, h.Host, id, "eth0")
				}
				t.Logf("attach and detach of a replica: %v", h.cost(t, func() { visit(0) }))
				if !h.bare {
					t.Logf("attach and detach of a new service: %v", h.cost(t, func() { visit(costServices + h.joined) }))
				}
			})
		}
	}
}

// Measures the time and the processor time of a daemon's restart under a policy, with and without weave's labels on its containers.
func TestPolicyCostOfRestart(t *testing.T) {
	area.In(t, area.Long)
	for _, kind := range []string{"without labels", "with labels"} {
		t.Run(kind, func(t *testing.T) {
			h := startCostHost(t, 0, kind == "without labels")
			h.setPolicy(t)
			var times, costs []time.Duration
			for range 5 {
				run(t, h.Host, "stop")
				began := time.Now()
				launch(t, h.Host, "--resume")
				times = append(times, time.Since(began))
				pid, err := h.DaemonPID()
				must(t, err)
				h.awaitIdle(t, pid)
				costs = append(costs, lab.ProcessorTime(pid))
			}
			t.Logf("a restart %s takes %v, and %v of processor time", kind, median(times), median(costs))
		})
	}
}

// Measures a TCP stream between two containers of one host with no policy: without labels, with weave.allow-from, and with both labels.
// It compares bytes per processor time of both ends, which other work on the machine disturbs less than bytes per second.
func TestPolicyCostOfStream(t *testing.T) {
	area.In(t, area.Long)
	h := mesh(t, lab.Config{Hosts: 1}).Hosts[0]
	kinds := []map[string]string{{}, {"weave.allow-from": "client tcp 5001"}, {"weave.allow-from": "client tcp 5001", "weave.allow-out": "none"}}
	stream := func(labels map[string]string) float64 {
		var e ends
		var report struct {
			End struct {
				Load struct {
					Client float64 `json:"host_total"`
					Server float64 `json:"remote_total"`
				} `json:"cpu_utilization_percent"`
			}
		}
		for _, name := range []string{"client", "server"} {
			c, err := h.NewContainer()
			must(t, err)
			got := joins(t, h, map[string]any{"Container": name, "Interface": "eth0", "Namespace": c.Path(), "Name": name, "Labels": labels})
			defer leaves(t, h, name, "eth0")
			e.ip, _, _ = strings.Cut(got.Addresses[0], "/")
			e.ask = e.serve
			e.serve = func(args ...string) lab.Result { return c.Run(t.Context(), nil, "", args[0], args[1:]...) }
		}
		ask := e.ask
		e.ask = func(args ...string) lab.Result {
			r := ask(args...)
			_ = json.Unmarshal([]byte(r.Stdout), &report) // stream checks the output
			return r
		}
		rate := e.stream(t)
		return rate / (report.End.Load.Client + report.End.Load.Server)
	}
	var from, both []float64
	for range 7 {
		eventually(t, time.Minute, func() error { // the rules of the last round's labels go some time after their containers
			if r := h.Run(t.Context(), nil, "", "nft", "list", "tables"); strings.Contains(r.Stdout, "weave-policy") {
				return fmt.Errorf("the host still filters: %v", r)
			}
			return nil
		})
		without := stream(kinds[0])
		from = append(from, stream(kinds[1])/without)
		both = append(both, stream(kinds[2])/without)
	}
	slices.Sort(from)
	slices.Sort(both)
	t.Logf("bytes per processor time ÷ without labels: %.2f with weave.allow-from, %.2f with both", from, both)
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
