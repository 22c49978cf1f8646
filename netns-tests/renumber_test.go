package netnstests

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// The segments of these two networks have the same number, which follows from the name.
const (
	olderNetwork   = "mail"
	youngerNetwork = "home"
)

// A daemonAt is a daemon of root or of a user, with the ways to give it containers.
type daemonAt struct {
	runDir string
	weave  func(...string) lab.Result
	space  func() (ns *lab.NS, path string)
}

func rootDaemon(t *testing.T, h *lab.Host) daemonAt {
	launch(t, h)
	return daemonAt{h.RunDir, h.Weave, func() (*lab.NS, string) {
		c, err := h.NewContainer()
		must(t, err)
		return c.NS, c.Path()
	}}
}

func userDaemon(t *testing.T, h *lab.Host) daemonAt {
	u := user(t, h)
	return daemonAt{u.RunDir(), u.Weave, func() (*lab.NS, string) {
		b, err := u.NewBox()
		must(t, err)
		return b.NS, fmt.Sprintf("/proc/%d/ns/net", b.PID)
	}}
}

func (d daemonAt) post(t *testing.T, path string, request map[string]any) {
	t.Helper()
	if code, text := pluginAt(t, d.runDir, http.MethodPost, path, request, nil); code != http.StatusOK {
		t.Fatalf("%v: %d %s", request, code, text)
	}
}

func (d daemonAt) create(t *testing.T, network, subnet string) {
	t.Helper()
	file := filepath.Join(d.runDir, network+".json")
	must(t, os.WriteFile(file, nil, 0o644))
	d.post(t, "/network", map[string]any{"Name": network, "File": file, "New": true, "Subnets": []map[string]string{{"Prefix": subnet}}})
}

func (d daemonAt) start(t *testing.T, name, network, addr string) *lab.NS {
	t.Helper()
	ns, path := d.space()
	d.post(t, "/endpoint", endpointIn(name, path, network, addr))
	return ns
}

// startAssigned is like start with an address from another allocator, for which the host needs no other.
func (d daemonAt) startAssigned(t *testing.T, name, network, cidr string) *lab.NS {
	t.Helper()
	ns, path := d.space()
	d.post(t, "/endpoint", map[string]any{"Container": name, "Interface": "eth0", "Namespace": path, "Network": network, "Assigned": []string{cidr}})
	return ns
}

func endpointIn(name, path, network, addr string) map[string]any {
	return map[string]any{"Container": name, "Interface": "eth0", "Namespace": path, "Name": name, "Network": network, "Addresses": []string{addr}, "Wait": settle}
}

// A station is a container with the broadcast address of its network.
type station struct {
	*lab.NS
	broadcast string
}

// keptApart lets two stations broadcast each millisecond. check ends that, and fails if one has heard the other's network.
func keptApart(t *testing.T, a, b station) (check func()) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	var senders sync.WaitGroup
	t.Cleanup(senders.Wait)
	sniffers := map[string]*lab.Sniffer{}
	for from, to := range map[station]station{a: b, b: a} {
		marker := "for " + from.broadcast
		s, err := to.Sniff("eth0", marker)
		must(t, err)
		sniffers[marker] = s
		var c net.Conn
		must(t, from.Do(func() (err error) {
			c, err = net.Dial("udp", from.broadcast+":9")
			return err
		}))
		_, err = c.Write([]byte(marker))
		must(t, err)
		senders.Go(func() {
			defer c.Close()
			for tick := time.Tick(time.Millisecond); ctx.Err() == nil; <-tick {
				_, _ = c.Write([]byte(marker)) // fails while the interface moves
			}
		})
	}
	return func() {
		t.Helper()
		stop()
		for marker, s := range sniffers {
			if seen := s.Stop(); seen.Marked > 0 {
				t.Errorf("another network got %d frames %s, such as %x", seen.Marked, marker, seen.Sample)
			}
		}
	}
}

// echoConnection returns a connection to an echo server that it starts.
func echoConnection(t *testing.T, from, to *lab.NS, addr string) (c net.Conn) {
	t.Helper()
	server, err := to.EchoTCP(addr)
	must(t, err)
	t.Cleanup(func() { server.Close() })
	must(t, from.Do(func() error {
		c, err = net.DialTimeout("tcp", addr, settle)
		return err
	}))
	t.Cleanup(func() { c.Close() })
	return c
}

// segment returns the number of a network.
func (d daemonAt) segment(t *testing.T, network string) uint16 {
	t.Helper()
	var survey struct {
		Networks []struct {
			Name    string
			Segment uint16
		}
	}
	pluginAt(t, d.runDir, http.MethodGet, "/survey", nil, &survey)
	for _, n := range survey.Networks {
		if n.Name == network {
			return n.Segment
		}
	}
	t.Fatalf("there is no network %s in %v", network, survey)
	return 0
}

// Two networks that were created apart have the same segment. When their hosts meet, the running containers of the younger one move to
// another. They keep their connections, reach the containers that start later, and share no frames with the older network at any time.
func TestRenumberedNetwork(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	for name, c := range map[string]struct {
		daemon  func(*testing.T, *lab.Host) daemonAt
		invited bool
	}{"join": {rootDaemon, true}, "merge": {rootDaemon, false}, "user": {userDaemon, false}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newLab(t, lab.Config{Hosts: 2}).Hosts
			one := rootDaemon(t, h[0])
			two := c.daemon(t, h[1])
			one.create(t, olderNetwork, "10.9.1.0/24")
			stranger := one.start(t, "stranger", olderNetwork, "10.9.1.5")
			two.create(t, youngerNetwork, "10.9.2.0/24")
			server := two.start(t, "server", youngerNetwork, "10.9.2.5")
			client := two.start(t, "client", youngerNetwork, "10.9.2.6")
			open := echoConnection(t, client, server, "10.9.2.5:7")
			older := one.segment(t, olderNetwork)
			if younger := two.segment(t, youngerNetwork); older != younger {
				t.Fatalf("got the segments %d and %d, but the test needs two networks with one number", older, younger)
			}
			apart := keptApart(t, station{stranger, "10.9.1.255"}, station{client, "10.9.2.255"})

			if c.invited {
				good(t, two.weave("join", invitationOf(t, h[0])))
			} else {
				good(t, two.weave("connect", h[0].IP))
			}
			prints(t, youngerNetwork, one.weave, "status", "networks")
			late := one.start(t, "late", youngerNetwork, "10.9.2.7")
			neighbour := two.start(t, "neighbour", olderNetwork, "10.9.1.6")
			pingsFrom(t, late, "10.9.2.5", settle)
			findsAt(t, client, "169.254.64.53", "late.weave.local.", mdns.TypeA, "10.9.2.7")
			pingsFrom(t, neighbour, "10.9.1.5", settle)
			must(t, open.SetDeadline(time.Now().Add(settle)), stillEchoes(open))
			laterApart := keptApart(t, station{neighbour, "10.9.1.255"}, station{late, "10.9.2.255"})
			prints(t, `"Problems": ?\[\]`, two.weave, "status", "--json")

			good(t, two.weave("stop"))
			good(t, two.weave("launch", "--resume"))
			pingsFrom(t, late, "10.9.2.6", settle)
			must(t, open.SetDeadline(time.Now().Add(settle)), stillEchoes(open))
			apart()
			laterApart()
		})
	}
}

// A partition heals. Meanwhile each side has created a network with the same number, and started containers in it.
func TestRenumberedAfterPartition(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	h := l.Hosts
	one := rootDaemon(t, h[0])
	two := rootDaemon(t, h[1])
	good(t, two.weave("connect", h[0].IP))
	container(t, h[0]) // the hosts divide the addresses
	onFast(t, h...)
	must(t, l.Partition(h[:1], h[1:]))
	one.create(t, olderNetwork, "10.9.1.0/24")
	two.create(t, youngerNetwork, "10.9.2.0/24")
	stranger := one.startAssigned(t, "stranger", olderNetwork, "10.9.1.5/24")
	client := two.startAssigned(t, "client", youngerNetwork, "10.9.2.6/24")
	apart := keptApart(t, station{stranger, "10.9.1.255"}, station{client, "10.9.2.255"})

	must(t, l.Partition())
	prints(t, youngerNetwork, one.weave, "status", "networks")
	prints(t, olderNetwork, two.weave, "status", "networks")
	pingsFrom(t, one.start(t, "late", youngerNetwork, "10.9.2.7"), "10.9.2.6", settle)
	pingsFrom(t, two.start(t, "neighbour", olderNetwork, "10.9.1.6"), "10.9.1.5", settle)
	apart()
}

// A host's daemon is down while its network gets another number. Its kernel goes on flooding with the old one, so its peer refuses
// containers of the older network, even after a restart of its own.
func TestRenumberedWhileHostIsDown(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 4}).Hosts
	one := rootDaemon(t, h[0])
	two := rootDaemon(t, h[1])
	three := rootDaemon(t, h[2])
	creator := rootDaemon(t, h[3])
	good(t, one.weave("connect", h[3].IP)) // a lone host would give way
	creator.create(t, olderNetwork, "10.9.1.0/24")
	prints(t, olderNetwork, one.weave, "status", "networks")
	stranger := one.start(t, "stranger", olderNetwork, "10.9.1.5")
	two.create(t, youngerNetwork, "10.9.2.0/24")
	two.start(t, "server", youngerNetwork, "10.9.2.5")
	good(t, three.weave("connect", h[1].IP))
	prints(t, youngerNetwork, three.weave, "status", "networks")
	client := three.start(t, "client", youngerNetwork, "10.9.2.6")
	onFast(t, h[1], h[2])
	pingsFrom(t, client, "10.9.2.5", settle)
	apart := keptApart(t, station{stranger, "10.9.1.255"}, station{client, "10.9.2.255"})
	good(t, three.weave("stop"))
	good(t, two.weave("connect", h[0].IP))
	prints(t, olderNetwork, two.weave, "status", "networks")
	good(t, two.weave("stop"))
	good(t, two.weave("launch", "--resume"))
	prints(t, "the network "+youngerNetwork+" on host3 are cut off", two.weave, "status", "--json")

	_, path := two.space()
	code, text := pluginAt(t, two.runDir, http.MethodPost, "/endpoint", endpointIn("early", path, olderNetwork, "10.9.1.7"), nil)
	if want := "with the network " + youngerNetwork + ", which still has the same number on host3;"; code == http.StatusOK || !strings.Contains(text, want) {
		t.Fatalf("got %d %s, want an error with %q", code, text, want)
	}

	good(t, three.weave("launch", "--resume"))
	neighbour := two.start(t, "neighbour", olderNetwork, "10.9.1.6")
	laterApart := keptApart(t, station{neighbour, "10.9.1.255"}, station{client, "10.9.2.255"})
	pingsFrom(t, neighbour, "10.9.1.5", settle)
	pingsFrom(t, client, "10.9.2.5", settle)
	apart()
	laterApart()
}

// shopOnFirstHost connects two hosts, and starts a server at 10.9.1.5 in the network shop of the first. It waits until that host's kernel
// floods the network to the second.
func shopOnFirstHost(t *testing.T, h []*lab.Host) (two daemonAt, server *lab.NS) {
	t.Helper()
	one := rootDaemon(t, h[0])
	two = rootDaemon(t, h[1])
	good(t, two.weave("connect", h[0].IP))
	one.create(t, "shop", "10.9.1.0/24")
	server = one.start(t, "server", "shop", "10.9.1.5")
	onFast(t, h...)
	prints(t, `shop.*host1\(1\)`, two.weave, "status", "networks")
	segment := filepath.Join(one.runDir, fmt.Sprintf("segment-%d.netns", one.segment(t, "shop")))
	prints(t, "00:00:00:00:00:00", func(args ...string) lab.Result {
		return h[0].Run(t.Context(), nil, "", "nsenter", args...)
	}, "--net="+segment, "bridge", "fdb", "show")
	return two, server
}

// Host2 starts its first containers in a network while host1's daemon is down. Pings pass in both directions. Each case stops and starts
// the daemons in another order.
func TestFirstContainerReachesAbsentHost(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	for name, steps := range map[string][]string{
		"down":                 {"1 stop"},
		"restarted":            {"1 stop", "2 stop", "2 launch --resume"},
		"restarted in absence": {"2 stop", "1 stop", "1 launch --resume", "1 stop", "2 launch --resume"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newLab(t, lab.Config{Hosts: 2}).Hosts
			two, server := shopOnFirstHost(t, h)
			for _, step := range steps {
				run(t, h[step[0]-'1'], strings.Fields(step)[1:]...)
			}
			prints(t, `shop.*\(1\)`, two.weave, "status", "networks") // which keeps host2 from removing the network
			two.startAssigned(t, "listener", "shop", "10.9.1.6/24")
			pingsFrom(t, server, "10.9.1.6", settle)
			pingsFrom(t, two.startAssigned(t, "client", "shop", "10.9.1.7/24"), "10.9.1.5", settle)
		})
	}
}

// A host's first container after its upgrade reaches a host whose daemon has been down since before that.
func TestUpgradeBesideAbsentHost(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	now, err := lab.Binary()
	must(t, err)
	earlier := releaseBinary(t, previousRelease)
	for name, absent := range map[string]string{"earlier": earlier, "now": now} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newLab(t, lab.Config{Hosts: 2}).Hosts
			h[0].Bin = absent
			h[1].Bin = earlier
			two, _ := shopOnFirstHost(t, h)
			good(t, h[0].Weave("stop"))
			good(t, two.weave("stop"))
			h[1].Bin = now
			good(t, two.weave("launch", "--resume"))
			pingsFrom(t, two.startAssigned(t, "client", "shop", "10.9.1.7/24"), "10.9.1.5", settle)
		})
	}
}

// Two lone hosts meet, and have different networks of one name. Each host stays exposed in its own, also after a restart.
func TestNetworksOfOneName(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 2}).Hosts
	var residents []*lab.NS
	var exposed []string
	for i, host := range h {
		d := rootDaemon(t, host)
		d.create(t, "shop", fmt.Sprintf("10.9.%d.0/24", i))
		residents = append(residents, d.start(t, fmt.Sprint("web", i), "shop", fmt.Sprintf("10.9.%d.5", i)))
		exposed = append(exposed, good(t, host.Weave("expose", "--network=shop")))
	}
	good(t, h[1].Weave("connect", h[0].IP))
	for range 2 {
		prints(t, "there is another network", h[1].Weave, "status", "networks")
		for i, host := range h {
			prints(t, onlyText(exposed[i]), host.Weave, "expose", "--network=shop")
			pingsFrom(t, residents[i], exposed[i], settle)
		}
		run(t, h[1], "stop")
		run(t, h[1], "launch", "--resume")
	}
}

// The same as TestRenumberedNetwork, with the interfaces that Docker has moved into its containers.
func TestDockerRenumberedNetwork(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	ms := machines(t, 2)
	for i, network := range []string{olderNetwork, youngerNetwork} {
		m := ms[i]
		must(t, m.StartDocker(), m.Import("docker", lab.ImageName, idles))
		good(t, m.Weave("launch"))
		good(t, m.Docker(words("network create -d weavemesh --subnet 10.9.%d.0/24 %s", i, network)...))
		good(t, m.Docker("run", "-d", "--name", network+"-app", "--net", network, lab.ImageName))
		shown(t, m, network+"-app")
	}
	good(t, ms[1].Weave("connect", ms[0].Host.IP))
	for i, network := range []string{youngerNetwork, olderNetwork} {
		succeeds(t, ms[i].Docker, "network", "inspect", network)
		good(t, ms[i].Docker("run", "-d", "--name", network+"-late", "--net", network, lab.ImageName))
		succeeds(t, ms[1-i].Docker, "exec", network+"-app", "ping", "-c1", "-w2", network+"-late")
	}
	good(t, ms[1].Docker("restart", "-t0", youngerNetwork+"-app"))
	succeeds(t, ms[0].Docker, "exec", youngerNetwork+"-late", "ping", "-c1", "-w2", youngerNetwork+"-app")
	prints(t, `"Problems": ?\[\]`, ms[1].Weave, "status", "--json")
}
