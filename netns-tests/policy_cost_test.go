package netnstests

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A networkPair is two containers that are both in the networks 1 to count of one host.
type networkPair struct {
	host     *lab.Host
	from, to *lab.Container
	count    int
}

func newNetworkPair(t *testing.T, h *lab.Host, count int) networkPair {
	t.Helper()
	var ends []*lab.Container
	for end := range 2 {
		c, err := h.NewContainer()
		must(t, err)
		for network := 1; network <= count; network++ {
			plug(t, h.RunDir, "POST", c.Path(), network, fmt.Sprintf("10.2.%d.%d/24", network, end+1))
		}
		ends = append(ends, c)
	}
	return networkPair{h, ends[0], ends[1], count}
}

// server returns the second container's address in a network.
func (p networkPair) server(network int) string { return fmt.Sprintf("10.2.%d.2", network) }

// denied returns an error if a ping passes in a network.
func (p networkPair) denied(network int) error {
	if _, err := p.from.Ping(p.server(network), 56, 200*time.Millisecond); err == nil {
		return fmt.Errorf("a ping passes in network %d, want it denied", network)
	}
	return nil
}

// nft runs the command nft in a network's namespace.
func (p networkPair) nft(t *testing.T, network int, command string) lab.Result {
	segment := filepath.Join(p.host.RunDir, fmt.Sprintf("segment-%d.netns", network))
	return p.host.Run(t.Context(), nil, "", "nsenter", "--net="+segment, "nft", command)
}

// largestPolicy returns a policy with the most rules, groups and bytes. A quarter of its groups have members in all networks. Only 256 rules
// name one, because a table in which all do takes the kernel seconds.
func largestPolicy() string {
	const most, size, last = 4096, 192 << 10, "default deny\n"
	var text strings.Builder
	for i := range most {
		group := "g" + strconv.FormatInt(int64(i), 36)
		criterion := []string{"peer *", fmt.Sprint("label k", i%1000), fmt.Sprint("name c", i%20), fmt.Sprint("name n", i%500)}[i%4]
		from := "*"
		if i < 256 {
			from = group
		}
		fmt.Fprintf(&text, "group %s %s\nallow %s -> * tcp %d\n", group, criterion, from, 1000+i)
	}
	return text.String() + strings.Repeat("#", size-text.Len()-len(last)-1) + "\n" + last
}

// startLabelled starts containers that each have their own weave.allow-from. The first three have the most entries, labels and names.
func startLabelled(t *testing.T, h *lab.Host, count int) {
	t.Helper()
	list := func(n int, separator string, item func(int) string) string {
		items := make([]string, n)
		for i := range items {
			items[i] = item(i)
		}
		return strings.Join(items, separator)
	}
	longest := func(peer string) string {
		return list(64, ";", func(entry int) string {
			return list(64, ",", func(i int) string { return fmt.Sprintf(peer, entry, 2*i) }) + fmt.Sprint(" tcp ", 100+entry)
		})
	}
	for i := range count {
		labels := map[string]string{"weave.cidr": fmt.Sprintf("10.3.0.%d/24", i+1), "weave.allow-from": fmt.Sprint("c* tcp ", 1+i)}
		switch i {
		case 0:
			labels["weave.allow-from"] = longest("p%d-%d")
			for k := 0; len(labels) < 1024; k++ {
				labels[fmt.Sprint("k", k)] = ""
			}
		case 1:
			labels["weave.allow-out"] = longest("198.18.%d.%d")
			labels["weave.allow-addresses"] = list(32, ",", func(n int) string { return fmt.Sprint("192.168.7.", 2*n) })
		case 2:
			labels["weave.name"] = list(500, " ", func(n int) string { return fmt.Sprint("n", n) }) // each counts with and without the domain
		}
		c, err := h.NewContainer()
		must(t, err)
		must(t, (&modelHost{runDir: h.RunDir}).hook(&figure{number: i, name: fmt.Sprint("c", i), labels: labels}, c.PID, "creating"))
	}
}

// At the limits of the policy, of labels and of a container's networks, the daemon answers while it writes the tables, starts again after a
// crash, and takes a policy clear. Each command overtakes the one before, so only a few of the large tables are ever written. The limit of
// 20,000 containers is left out, because they take too long to start.
func TestPolicyInManyNetworks(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	const watchdog = time.Minute // the unit's WatchdogSec
	h := mesh(t, lab.Config{Hosts: 1}).Hosts[0]
	startLabelled(t, h, 20)
	p := newNetworkPair(t, h, 64)
	good(t, h.Policy("default deny\n"))
	large := largestPolicy()
	daemon := func() int {
		pid, err := h.DaemonPID()
		must(t, err)
		return pid
	}
	inTime := func(when string, usedBefore time.Duration, answers func() error) {
		t.Helper()
		eventually(t, 3*watchdog, answers)
		if used := lab.ProcessorTime(daemon()) - usedBefore; used > watchdog/2 { // the clock would measure the other tests too
			t.Errorf("%s: the daemon has answered after %v of processor time, want at most %v", when, used, watchdog/2)
		}
	}
	answersMeanwhile := func(when string, usedBefore time.Duration) {
		t.Helper()
		inTime(when, usedBefore, func() error {
			if r := h.Weave("policy", "show"); r.Stdout != large {
				return fmt.Errorf("%s: policy show prints %d bytes and %q, want the large policy", when, len(r.Stdout), r.Stderr)
			}
			if r := h.Weave("status"); r.RC != 0 {
				return fmt.Errorf("%s: %v", when, r)
			}
			return nil
		})
		for network := 1; network <= p.count; network++ {
			// Nothing listens there, and only the large policy lets the kernel say so.
			if _, err := p.from.Dial(p.server(network)+":1000", time.Second); !errors.Is(err, syscall.ECONNREFUSED) {
				must(t, p.denied(network))
				return
			}
		}
		t.Fatalf("%s: the daemon has answered only after it has written all tables", when)
	}

	used := lab.ProcessorTime(daemon())
	set := make(chan lab.Result, 1)
	go func() { set <- h.Policy(large) }()
	answersMeanwhile("during policy set", used)
	must(t, kill(daemon()))
	if r := <-set; r.RC == 0 {
		t.Errorf("policy set has succeeded before all networks had the policy: %v", r)
	}
	answersMeanwhile("after a crash", 0)

	inTime("policy clear", lab.ProcessorTime(daemon()), func() error {
		if r := h.Weave("policy", "clear"); r.RC != 0 { // on a busy machine the test's limit for a command ends the first
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	for network := 1; network <= p.count; network++ {
		_, err := p.from.Ping(p.server(network), 56, soon)
		must(t, err)
	}
}

// A daemon rewrites the tables that it finds in its networks without a command. A network that has lost its table gets one before the
// daemon answers.
func TestPolicyInNetworksAfterRestart(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := mesh(t, lab.Config{Hosts: 1}).Hosts[0]
	p := newNetworkPair(t, h, 2)
	good(t, h.Policy("default deny\n"))
	run(t, h, "stop")
	good(t, p.nft(t, 1, "delete table bridge weave-policy"))
	good(t, p.nft(t, 2, "insert rule bridge weave-policy forward accept"))
	pings(t, p.from, p.server(1), soon)
	pings(t, p.from, p.server(2), soon)
	launch(t, h, "--resume")
	must(t, p.denied(1))
	eventually(t, soon, func() error { return p.denied(2) })
}

// An upgrade replaces the tables of the previous release in all networks, and no denied packet passes meanwhile.
func TestPolicyInNetworksOfEarlierRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	h.Bin = releaseBinary(t, previousRelease)
	launch(t, h)
	p := newNetworkPair(t, h, 3)
	good(t, h.Policy("allow * -> 10.2.1.2 icmp\ndefault deny\n"))
	inbox, err := p.to.Listen(":4000")
	must(t, err)
	defer inbox.Close()
	passed := make(chan error, 1)
	upgraded := make(chan struct{})
	go func() {
		defer close(passed)
		for network := 0; t.Context().Err() == nil; network++ {
			_ = p.from.Send("", p.server(1+network%p.count)+":4000", "denied") // only an arrival matters
			if from, err := inbox.Expect("denied", time.Millisecond); err == nil {
				passed <- fmt.Errorf("a denied datagram has passed from %v", from)
				return
			}
			select {
			case <-upgraded:
				return
			default:
			}
		}
	}()

	run(t, h, "stop")
	h.Bin = ""
	launch(t, h, "--resume")
	for network := 1; network <= p.count; network++ {
		eventually(t, soon, func() error {
			if r := p.nft(t, network, "list chain bridge weave-policy seeing4"); r.RC != 0 {
				return fmt.Errorf("network %d has the table of the previous release: %v", network, r)
			}
			return nil
		})
	}
	close(upgraded)
	must(t, <-passed)
	pings(t, p.from, p.server(1), soon)
	must(t, p.denied(2))
}

// A user's daemon puts 4,000 rules for outside addresses into a namespace, although neither its sockets nor the kernel's take them at once.
func TestManyRulesForTheOutside(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	n := newClientNet(t, "user")
	g := n.gates[0]
	var text strings.Builder
	for i := range 4000 {
		fmt.Fprintf(&text, "deny * -> 198.18.%d.%d udp %d\n", i/100, i%100*2, max(2000, i)) // the first half makes one set
	}
	good(t, g.user.Policy(text.String()+"default deny\n"))
	late, _ := g.attach(t)
	check := func(want map[string]error) {
		t.Helper()
		for _, ns := range []*lab.NS{n.parties[g.web].ns, late} {
			for to, want := range want {
				if err := sendsOut(ns, to); !errors.Is(err, want) {
					t.Errorf("a datagram to %s: got %v, want %v", to, err, want)
				}
			}
		}
	}
	for _, ns := range []*lab.NS{n.parties[g.web].ns, late} {
		system(t, ns, "ip", "link", "add", "out", "up", "type", "veth", "peer", "name", "far")
		system(t, ns, "ip", "address", "add", "198.18.255.1/16", "dev", "out")
	}
	check(map[string]error{"198.18.0.2:2000": syscall.EPERM, "198.18.0.3:2000": nil, "198.18.39.198:3999": syscall.EPERM, "198.18.39.198:2000": nil})
	g.does(t, "policy", "clear")
	check(map[string]error{"198.18.0.2:2000": nil})
}

// sendsOut sends a datagram from a namespace, and returns the kernel's refusal.
func sendsOut(ns *lab.NS, to string) error {
	return ns.Do(func() error {
		conn, err := net.Dial("udp", to)
		if err != nil {
			return err
		}
		defer conn.Close()
		_, err = conn.Write([]byte("x"))
		return err
	})
}
