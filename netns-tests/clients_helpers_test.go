package netnstests

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// gate is a host to which clients connect. Root or an ordinary user runs its daemon, on the default port.
type gate struct {
	*lab.Host
	user  *lab.User // nil for root
	flags []string  // of launch
	web   string    // the name of its container
}

func (g *gate) weave(args ...string) lab.Result {
	if g.user != nil {
		return g.user.Weave(args...)
	}
	return g.Weave(args...)
}

// does runs a command that must succeed and returns its output.
func (g *gate) does(t *testing.T, args ...string) string {
	t.Helper()
	return userRun(t, g.weave(args...))
}

func (g *gate) launch(t *testing.T) {
	t.Helper()
	g.does(t, append([]string{"launch"}, g.flags...)...)
}

// attach returns a new container and its IPv4 address.
func (g *gate) attach(t *testing.T, args ...string) (*lab.NS, string) {
	t.Helper()
	if g.user != nil {
		b, ip := box(t, g.user, args...)
		return b.NS, ip
	}
	c, ip := attached(t, g.Host, args...)
	return c.NS, ip
}

// listedClient is an element of `weave client list --json`.
type listedClient struct {
	Name, PublicKey, State, Fault, Host, Endpoint string
	Addresses, Routes                             []string
	Exit                                          bool
	Expires, LastHandshake                        time.Time
	Received, Sent                                uint64
	Networks                                      []struct {
		Name               string
		Subnets, Addresses []string
	}
}

// lists waits until the host lists a client in a way that ok accepts. A client that is not listed has the zero value.
func (g *gate) lists(t *testing.T, name, how string, ok func(listedClient) bool) (c listedClient) {
	t.Helper()
	eventually(t, settle, func() error {
		r := g.weave("client", "list", "--json")
		var all []listedClient
		if err := json.Unmarshal([]byte(r.Stdout), &all); err != nil {
			return fmt.Errorf("%w: %v", err, r)
		}
		c = listedClient{}
		if i := slices.IndexFunc(all, func(c listedClient) bool { return c.Name == name }); i >= 0 {
			c = all[i]
		}
		if !ok(c) {
			return fmt.Errorf("host%d does not list %s as %s: %+v", g.Index, name, how, c)
		}
		return nil
	})
	return c
}

// shows waits until the host lists a client in a state, or not at all for "".
func (g *gate) shows(t *testing.T, name, state string) listedClient {
	t.Helper()
	return g.lists(t, name, fmt.Sprintf("%q", state), func(c listedClient) bool { return c.State == state })
}

// clientNet is a network for clients. Its scene has the parties web1, web2 and so on, one on each host, and the clients by their names.
type clientNet struct {
	*lab.Lab
	*scene
	gates []*gate
	keys  [][]byte // the private keys that were printed
}

// newClientNet launches a daemon with flags for each word of kinds: "root", "user", or previousRelease, which root runs.
func newClientNet(t *testing.T, kinds string, flags ...string) *clientNet {
	t.Helper()
	n := &clientNet{Lab: newLab(t, lab.Config{Hosts: len(strings.Fields(kinds))}), scene: &scene{parties: map[string]party{}}}
	n.weave = func(host int, args ...string) lab.Result { return n.gates[host-1].weave(args...) }
	for i, kind := range strings.Fields(kinds) {
		g := &gate{Host: n.Hosts[i], web: fmt.Sprint("web", i+1)}
		g.flags = append([]string{"--nickname", fmt.Sprint("host", i+1), "--no-restart"}, flags...)
		for _, other := range n.Hosts {
			if other != g.Host {
				g.flags = append(g.flags, other.IP)
			}
		}
		switch kind {
		case "root":
		case "user":
			g.becomeUser(t)
		default:
			g.Bin = releaseBinary(t, kind)
		}
		g.launch(t)
		n.gates = append(n.gates, g)
	}
	n.meshed(t, n.gates...)
	for _, g := range n.gates {
		ns, ip := g.attach(t, "--name", g.web)
		n.enter(t, g.web, ns, ip)
	}
	n.known(t, len(n.gates))
	return n
}

func (g *gate) becomeUser(t *testing.T) {
	t.Helper()
	u, err := g.NewUser()
	if errors.Is(err, lab.ErrNoUsers) {
		skip.Because(t, err)
	}
	must(t, err)
	g.user = u
	g.flags = append([]string{"--port", "6783", "--status-addr", "127.0.0.1:6782"}, g.flags...)
	t.Cleanup(func() {
		if text := u.Log(); t.Failed() {
			t.Logf("end of the user's log on host%d:\n%s", g.Index, text[max(0, len(text)-6000):])
		}
	})
}

// meshed waits until each of the hosts is connected to all the others, and to no more.
func (n *clientNet) meshed(t *testing.T, gates ...*gate) {
	t.Helper()
	for _, g := range gates {
		eventually(t, settle, func() error {
			if r := g.weave("status", "connections"); strings.Count(r.Stdout, " established ") != len(gates)-1 {
				return fmt.Errorf("host%d: %v", g.Index, r)
			}
			return nil
		})
	}
}

// stock is a device with a stock WireGuard client.
type stock struct {
	*lab.Device
	name    string
	ip, ip6 string // in the network
	config  lab.WGConfig
	tunnel  *lab.Tunnel
}

// add runs `weave client add` on a host and parses the file.
func (n *clientNet) add(t *testing.T, g *gate, name string, flags ...string) *stock {
	t.Helper()
	file := g.does(t, append([]string{"client", "add", name}, flags...)...)
	config, err := lab.ParseWGConfig(file)
	if err != nil || len(config.Addresses) == 0 {
		t.Fatalf("%v in:\n%s", err, file)
	}
	c := &stock{name: name, config: config, ip: config.Addresses[0].Addr().String()}
	if len(config.Addresses) > 1 {
		c.ip6 = config.Addresses[1].Addr().String()
	}
	if config.PrivateKey != nil {
		n.keys = append(n.keys, config.PrivateKey)
	}
	return c
}

// install puts a client on a new device, where it serves the ports of a party. The tunnel stays down.
func (n *clientNet) install(t *testing.T, c *stock, newDevice func() (*lab.Device, error)) *stock {
	t.Helper()
	var err error
	c.Device, err = newDevice()
	must(t, err)
	t.Cleanup(func() { must(t, c.tunnel.Close()) })
	n.admit(t, c.name, party{c.NS, c.ip, c.ip6})
	return c
}

// admit adds a party to the scene that is not a container.
func (n *clientNet) admit(t *testing.T, name string, p party) {
	t.Helper()
	n.parties[name] = p
	greets(t, p.ns, ":80", "hey.")
	greets(t, p.ns, ":81", "hey.")
	echo, err := p.ns.EchoUDP(":90")
	must(t, err)
	t.Cleanup(func() { echo.Close() })
}

// connect adds a client on a host and waits until it reaches that host's container.
func (n *clientNet) connect(t *testing.T, g *gate, name string, flags ...string) *stock {
	t.Helper()
	c := n.install(t, n.add(t, g, name, flags...), n.NewDevice)
	c.tap(t)
	n.flows(t, c, g, soon)
	return c
}

// tap switches the tunnel off, if it is on, and on again.
func (c *stock) tap(t *testing.T) {
	t.Helper()
	must(t, c.tunnel.Close())
	var err error
	c.tunnel, err = c.StartTunnel(c.config)
	must(t, err)
}

// tapTo is tap for a client whose endpoint is a DNS name that now leads to g.
func (c *stock) tapTo(t *testing.T, g *gate) {
	t.Helper()
	g.lists(t, c.name, "known", func(c listedClient) bool { return c.Name != "" }) // a lost handshake costs five seconds
	c.config.Endpoint = g.IP + ":6783"
	c.tap(t)
}

// flows waits until the client reaches a host's container.
func (n *clientNet) flows(t *testing.T, c *stock, g *gate, limit time.Duration) {
	t.Helper()
	if err := lab.Eventually(limit, func() error { return n.try(c.name, g.web, "icmp", false) }); err != nil {
		t.Fatalf("%s does not reach %s: %v", c.name, g.web, err)
	}
}

// talks checks ping and TCP, both ways and in both families, between a party and the containers of the hosts.
func (n *clientNet) talks(t *testing.T, name string, gates ...*gate) {
	t.Helper()
	var all []string
	for _, g := range gates {
		for _, service := range []string{"icmp", "80"} {
			all = append(all, g.web+" "+name+" "+service, name+" "+g.web+" "+service)
		}
	}
	n.pass(t, all...)
}

// pass checks that each "FROM TO SERVICE" works, and ends the test otherwise.
func (n *clientNet) pass(t *testing.T, tries ...string) {
	t.Helper()
	for _, try := range tries {
		f := strings.Fields(try)
		for _, v6 := range []bool{false, true} {
			if err := lab.Eventually(soon, func() error { return n.try(f[0], f[1], f[2], v6) }); err != nil {
				t.Fatalf("%s should reach %s by %s (IPv6: %v): %v", f[0], f[1], f[2], v6, err)
			}
		}
	}
}

// fail checks that no "FROM TO SERVICE" works.
func (n *clientNet) fail(t *testing.T, tries ...string) {
	t.Helper()
	var all sync.WaitGroup
	for _, try := range tries {
		f := strings.Fields(try)
		all.Go(func() { n.denies(t, f[0], f[1], f[2]) })
	}
	all.Wait()
}

// loses waits until the client no longer reaches a host's container, and checks that it is cut off from all containers.
func (n *clientNet) loses(t *testing.T, c *stock, g *gate, limit time.Duration) {
	t.Helper()
	eventually(t, limit, func() error {
		if n.try(c.name, g.web, "icmp", false) == nil {
			return fmt.Errorf("%s still reaches %s", c.name, g.web)
		}
		return nil
	})
	n.isolated(t, c.name)
}

// isolated checks that a party and the containers do not reach each other.
func (n *clientNet) isolated(t *testing.T, name string) {
	t.Helper()
	var all []string
	for _, g := range n.gates {
		all = append(all, name+" "+g.web+" icmp", g.web+" "+name+" 80")
	}
	n.fail(t, all...)
}

// rule sets a policy until the test ends, and waits until all hosts have it.
func (n *clientNet) rule(t *testing.T, text string) {
	t.Helper()
	everywhere := func(text string) {
		for _, g := range n.gates {
			eventually(t, soon, func() error {
				if r := g.weave("policy", "show"); r.Stdout != text {
					return fmt.Errorf("host%d has %v", g.Index, r)
				}
				return nil
			})
		}
	}
	quiet := func(r lab.Result) {
		t.Helper()
		if r.RC != 0 || r.Err != nil || r.Stderr != "" {
			t.Fatal(r)
		}
	}
	t.Cleanup(func() {
		r := n.gates[0].weave("policy", "clear")
		r.Stderr = strings.TrimPrefix(r.Stderr, "WARNING: there was no policy\n") // a test may set several
		quiet(r)
		everywhere("")
	})
	quiet(n.gates[0].Policy(text))
	everywhere(text)
}

// findsAt waits until a name server answers with exactly these addresses, by UDP and by TCP.
func findsAt(t *testing.T, from *lab.NS, server, name string, qtype uint16, want ...string) {
	t.Helper()
	for _, network := range []string{"udp", "tcp"} {
		eventually(t, soon, func() error {
			m, err := query(from, network, server, name, qtype)
			if err != nil || !slices.Equal(addresses(m), want) || len(want) == 0 && m.Rcode != mdns.RcodeNameError {
				return fmt.Errorf("%s asks %s for %s by %s: %v, %v; want %v", from.Name, server, name, network, m, err, want)
			}
			return nil
		})
	}
}

// sendAs sends a datagram from one of a namespace's addresses.
func sendAs(n *lab.NS, from, to, text string) error {
	return n.Do(func() error {
		c, err := net.DialUDP("udp", &net.UDPAddr{IP: net.ParseIP(from)}, net.UDPAddrFromAddrPort(netip.MustParseAddrPort(to)))
		if err != nil {
			return err
		}
		defer c.Close()
		_, err = c.Write([]byte(text))
		return err
	})
}
