package netnstests

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// plug attaches a namespace to a numbered network, or detaches it, through the daemon's API as engines' plugins do.
func plug(t *testing.T, runDir, method, target string, network int, addrs ...string) {
	t.Helper()
	if code, text := ask(t, runDir, method, target, network, addrs...); code != http.StatusOK {
		t.Fatalf("%s %s in network %d: %d %s", method, target, network, code, text)
	}
}

func ask(t *testing.T, runDir, method, target string, network int, addrs ...string) (int, string) {
	t.Helper()
	client := clientOf(filepath.Join(runDir, "weave-api.sock"))
	query := url.Values{"target": {target}, "network": {strconv.Itoa(network)}, "addr": addrs}
	req, err := http.NewRequestWithContext(t.Context(), method, "http://weave/attach?"+query.Encode(), nil)
	must(t, err)
	reply, err := client.Do(req)
	must(t, err)
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	must(t, err)
	return reply.StatusCode, string(text)
}

// plugged is a container's interface in a network.
type plugged struct {
	*lab.NS
	what    string
	host    int
	network int
	dev     string
	addr    string
	mac     net.HardwareAddr
	tap     *lab.Tap
	pid     string // of a user's container
}

// stationOn returns a container's interface in a network, with a packet socket that captures everything.
func stationOn(t *testing.T, n *lab.NS, host, network int, addr string) *plugged {
	t.Helper()
	p := &plugged{NS: n, what: fmt.Sprintf("host %d, network %d", host, network), host: host, network: network, dev: "ethwe", addr: addr}
	if network != 0 {
		p.dev += strconv.Itoa(network)
	}
	must(t, n.Do(func() error {
		i, err := net.InterfaceByName(p.dev)
		if err == nil {
			p.mac = i.HardwareAddr
		}
		return err
	}))
	var err error
	p.tap, err = n.OpenTap(p.dev)
	must(t, err)
	t.Cleanup(func() { p.tap.Close() })
	return p
}

// reachAll checks that each station reaches the others of its network. All networks use the same addresses.
func reachAll(t *testing.T, all []*plugged) {
	t.Helper()
	for _, from := range all {
		for _, to := range all {
			if to.network == from.network && to != from {
				eventually(t, settle, func() error {
					if _, err := from.Ping(to.addr, 56, 200*time.Millisecond); err != nil {
						return fmt.Errorf("%s does not reach %s at %s: %w", from.what, to.what, to.addr, err)
					}
					return nil
				})
			}
		}
	}
}

// shouted marks the frames that shout sends. The number of the sender's network follows it.
const shouted = "to whom it may concern: "

// shout makes every station send frames that might leak into other networks: broadcast, multicast and unicast to every known MAC, with
// various EtherTypes, forged sources and VLAN tags of other networks. Each station must receive frames of its own network from all hosts,
// and no others.
func shout(t *testing.T, all []*plugged) {
	t.Helper()
	targets := []net.HardwareAddr{lab.Broadcast(), {1, 0, 0x5e, 1, 2, 3}, {0x33, 0x33, 0, 0, 0, 1}, {2, 0x77, 0, 0, 0, 1}}
	for _, p := range all {
		targets = append(targets, p.mac)
	}
	heads := [][]byte{
		{0x08, 0x06, 0, 1, 8, 0, 6, 4, 0, 1},
		{0x08, 0x00, 0x45},
		{0x86, 0xdd, 0x60},
		{0x88, 0xb6},
		{0x89, 0x02},
		{0x00, 0x40, 0x42, 0x42},
		{0x88, 0xa8, 0, 1, 0x88, 0xb6},
		{0x88, 0xa8, 0, 2, 0x81, 0x00, 0, 2, 0x08, 0x06},
		{0x81, 0x00, 0, 1, 0x08, 0x00},
	}
	for i, from := range all {
		for _, src := range []net.HardwareAddr{from.mac, all[(i+1)%len(all)].mac, {2, 0x66, 0, 0, 0, byte(i)}} {
			for _, dst := range targets {
				for _, head := range heads {
					f := append(append(append([]byte{}, dst...), src...), head...)
					f = append(append(f, make([]byte, 40)...), fmt.Sprintf("%s%d of host %d.", shouted, from.network, from.host)...)
					if err := from.tap.Send(f); err != nil {
						t.Fatalf("%s: %v", from.what, err)
					}
				}
			}
		}
	}
	var listeners sync.WaitGroup
	for _, to := range all {
		listeners.Go(func() { to.listen(t, all) })
	}
	listeners.Wait()
}

// listen checks the frames that a station receives, until none has arrived for a second.
func (p *plugged) listen(t *testing.T, all []*plugged) {
	heard := map[*plugged]bool{}
	for {
		f, err := p.tap.Next(time.Now().Add(time.Second))
		if errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
		if err != nil {
			t.Errorf("%s: %v", p.what, err)
			return
		}
		_, text, ok := bytes.Cut(f, []byte(shouted))
		if !ok {
			continue
		}
		var network, host int
		if _, err := fmt.Sscanf(string(text), "%d of host %d.", &network, &host); err != nil || network != p.network {
			t.Errorf("%s got a frame of %s %x", p.what, text, f[:40])
			return
		}
		for _, from := range all {
			if from.network == network && from.host == host {
				heard[from] = true
			}
		}
	}
	for _, from := range all {
		if from != p && from.network == p.network && !heard[from] {
			t.Errorf("%s heard nothing of host %d", p.what, from.host)
		}
	}
}

// Networks on two hosts with root are isolated, whatever their containers send. They may use the same addresses, and a container may be in
// several. The networks outlive the daemon, and reset removes them.
//
//	network 0   10.2.1.1 ═══ 10.2.1.2
//	network 1   10.2.1.1 ═══ 10.2.1.2
//	network 2   10.2.1.1 ═══ 10.2.1.2
//	1 and 4094  10.4.1.1     10.4.1.2      one container on each host, 10.3.1.x in 4094
func TestSegments(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	for _, fast := range []bool{true, false} {
		t.Run(map[bool]string{true: "kernel path", false: "user space"}[fast], func(t *testing.T) {
			var args []string
			if !fast {
				args = []string{"--no-fastdp"}
			}
			testSegments(t, args)
		})
	}
}

func testSegments(t *testing.T, args []string) {
	l := mesh(t, lab.Config{Hosts: 2}, args...)
	var all, both []*plugged
	for i, h := range l.Hosts {
		addr := fmt.Sprintf("10.2.1.%d", i+1)
		all = append(all, stationOn(t, container(t, h, addr+"/24").NS, i+1, 0, addr))
		for network := range 2 {
			c, err := h.NewContainer()
			must(t, err)
			plug(t, h.RunDir, "POST", c.Path(), network+1, addr+"/24")
			all = append(all, stationOn(t, c.NS, i+1, network+1, addr))
		}
		c, err := h.NewContainer()
		must(t, err)
		for _, network := range []int{1, 4094} {
			addr := fmt.Sprintf("10.%d.1.%d", 3+network%2, i+1)
			plug(t, h.RunDir, "POST", c.Path(), network, addr+"/24")
			both = append(both, stationOn(t, c.NS, i+1, network, addr))
		}
	}
	reachAll(t, all)
	reachAll(t, both)
	all = append(all, both...)
	shout(t, all)
	fast := len(args) == 0
	if fast {
		onFast(t, l.Hosts...)
		shout(t, all)
	}
	inClear(t, l, both[1], both[3], fast)

	h := l.Hosts[0]
	if n := strings.Count(h.Weave("ps").Stdout, "\n"); n != 6 { // the host itself, and each interface
		t.Errorf("ps shows %s", h.Weave("ps").Stdout)
	}
	near, err := h.NewContainer()
	must(t, err)
	plug(t, h.RunDir, "POST", near.Path(), 1, "10.2.1.9/24")
	plug(t, h.RunDir, "POST", near.Path(), 3, "10.2.1.9/24")
	plug(t, h.RunDir, "DELETE", near.Path(), 3)
	plug(t, h.RunDir, "DELETE", near.Path(), 3)
	if r := near.Run(t.Context(), nil, "", "ip", "-o", "link"); strings.Contains(r.Stdout, "ethwe3") || !strings.Contains(r.Stdout, "ethwe1") {
		t.Errorf("one interface of two was to go: %s", r.Stdout)
	}
	run(t, h, "stop")
	pings(t, near, all[1].addr, soon) // on the same host
	launch(t, h, append(args, l.Hosts[1].IP)...)
	waitMesh(t, l.Hosts...)
	reachAll(t, all[:6])
	reachAll(t, both)
	if fast {
		onFast(t, l.Hosts...)
	}
	shout(t, all)
	inClear(t, l, both[1], both[3], fast)

	left := func(want ...string) {
		t.Helper()
		names, _ := filepath.Glob(filepath.Join(h.RunDir, "*.netns"))
		for i, name := range names {
			names[i] = strings.TrimSuffix(strings.TrimPrefix(filepath.Base(name), "segment-"), ".netns")
		}
		if names = slices.DeleteFunc(names, func(name string) bool { return name == "wireguard" }); !slices.Equal(names, want) {
			t.Errorf("networks that host 1 is in: %v; want %v", names, want)
		}
	}
	left("1", "2", "4094")
	run(t, h, "reset", "--force")
	left()
	if r := both[0].Run(t.Context(), nil, "", "ip", "-o", "link"); strings.Contains(r.Stdout, "ethwe") {
		t.Errorf("left after reset: %s", r.Stdout)
	}
}

// inClear checks whether a network's packets use the kernel path. Without a password they are then visible on the wire.
func inClear(t *testing.T, l *lab.Lab, from, to *plugged, fast bool) {
	t.Helper()
	const marker = "MARKER-in-a-network"
	wire, err := l.Under.Sniff("", marker)
	must(t, err)
	in, err := to.Listen("0.0.0.0:7002")
	must(t, err)
	eventually(t, soon, func() error {
		before := wire.Seen().Marked
		for _, addr := range []string{to.addr, strings.TrimSuffix(to.addr, "2") + "255"} { // unicast and broadcast
			must(t, from.Send("", addr+":7002", marker))
			_, err = in.Expect(marker, soon)
			must(t, err)
		}
		if !fast {
			return nil
		}
		return lab.Eventually(time.Second, func() error { // a busy host may have left the path for a moment
			if seen := wire.Seen().Marked - before; seen < 2 {
				return fmt.Errorf("%d of 2 packets went by the kernel", seen)
			}
			return nil
		})
	})
	must(t, in.Close())
	if seen := wire.Stop().Marked; seen > 0 && !fast {
		t.Errorf("%d packets are on the wire in clear", seen)
	}
}

// The host is unreachable from a separate network: none of its addresses answers and it forwards nothing. Only its name server answers.
func TestSegmentsHideTheHost(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := mesh(t, lab.Config{Hosts: 1}).Hosts[0]
	run(t, h, "expose", "10.2.1.100/24")
	c, err := h.NewContainer()
	must(t, err)
	plug(t, h.RunDir, "POST", c.Path(), 1, "10.2.1.1/24")
	other := container(t, h, "10.9.1.1/24", "10.2.1.9/24")
	run(t, h, "dns-add", "10.9.1.1", "-h", "there.weave.local")
	service := "169.254.64.53"
	for _, text := range []string{h.IP + "/32", "10.9.1.1/32", "10.2.1.100/32"} {
		r := c.Run(t.Context(), nil, "", "ip", "route", "add", text, "via", service, "dev", "ethwe1", "onlink")
		if r.RC != 0 {
			t.Fatal(r)
		}
		to, _, _ := strings.Cut(text, "/")
		if _, err := c.Ping(to, 56, 500*time.Millisecond); err == nil {
			t.Errorf("%s is reached by way of the host", to)
		}
	}
	if _, err := c.Ping(service, 56, 500*time.Millisecond); err == nil {
		t.Error("the host answers in a network")
	}
	resolves(t, c, "there.weave.local.", "10.9.1.1")
	pings(t, other, "10.2.1.100", soon) // on the default network the host does answer
}

// A policy holds in every network, on the bridge and between hosts.
func TestSegmentsHavePolicy(t *testing.T) {
	area.In(t, area.Hosts, area.Kernel)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 2})
	var c []*lab.Container
	for i, h := range []*lab.Host{l.Hosts[0], l.Hosts[0], l.Hosts[1]} {
		one, err := h.NewContainer()
		must(t, err)
		plug(t, h.RunDir, "POST", one.Path(), 5, fmt.Sprintf("10.2.1.%d/24", i+1))
		c = append(c, one)
	}
	both := func(reached bool) {
		t.Helper()
		for _, to := range []string{"10.2.1.2", "10.2.1.3"} {
			eventually(t, settle, func() error {
				if _, err := c[0].Ping(to, 56, 200*time.Millisecond); (err == nil) != reached {
					return fmt.Errorf("%s: %v", to, err)
				}
				return nil
			})
		}
	}
	both(true)
	if r := l.Hosts[0].Policy("deny 10.2.1.1/32 -> 10.2.1.0/24\ndefault allow\n"); r.RC != 0 {
		t.Fatal(r)
	}
	both(false)
	pings(t, c[1], "10.2.1.3", soon)
	run(t, l.Hosts[0], "policy", "clear")
	both(true)
}

// Rootless hosts share networks with hosts that run as root, and isolate them too.
func TestSegmentsOfUsers(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 3})
	launch(t, l.Hosts[0])
	var all []*plugged
	addr := func(host int) string { return fmt.Sprintf("10.2.1.%d", host) }
	all = append(all, stationOn(t, container(t, l.Hosts[0], addr(1)+"/24").NS, 1, 0, addr(1)))
	for network := 1; network <= 2; network++ {
		c, err := l.Hosts[0].NewContainer()
		must(t, err)
		plug(t, l.Hosts[0].RunDir, "POST", c.Path(), network, addr(1)+"/24")
		all = append(all, stationOn(t, c.NS, 1, network, addr(1)))
	}
	var users []*lab.User
	for i, h := range l.Hosts[1:] {
		u := user(t, h, l.Hosts[0].IP)
		users = append(users, u)
		b, _ := box(t, u, addr(i+2)+"/24")
		all = append(all, stationOn(t, b.NS, i+2, 0, addr(i+2)))
		for network := 1; network <= 2; network++ {
			b, err := u.NewBox()
			must(t, err)
			plug(t, u.RunDir(), "POST", strconv.Itoa(b.PID), network, addr(i+2)+"/24")
			all = append(all, stationOn(t, b.NS, i+2, network, addr(i+2)))
			all[len(all)-1].pid = strconv.Itoa(b.PID)
		}
	}
	reachAll(t, all)
	shout(t, all)
	userRun(t, users[0].Weave("stop"))
	userRun(t, users[0].Launch(l.Hosts[0].IP))
	reachAll(t, all)
	last := all[5] // of the first user
	plug(t, users[0].RunDir(), "DELETE", last.pid, last.network)
	if r := last.Run(t.Context(), nil, "", "ip", "-o", "link"); strings.Contains(r.Stdout, "ethwe") {
		t.Errorf("left after it was detached: %s", r.Stdout)
	}
}
