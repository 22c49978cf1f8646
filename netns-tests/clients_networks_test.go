package netnstests

import (
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// asks sends a request of Podman's plugin to the host's daemon.
func (g *gate) asks(t *testing.T, method, path string, body, reply any) (code int, text string) {
	t.Helper()
	h := g.Host
	if g.user != nil {
		h = &lab.Host{RunDir: g.user.RunDir()}
	}
	return plugin(t, h, method, path, body, reply)
}

// create creates a network with IPv6, as Podman does. The network ends with the file that it returns.
func (n *clientNet) create(t *testing.T, name, subnet string) (file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), name+".json")
	must(t, os.WriteFile(file, nil, 0o644))
	request := map[string]any{"Name": name, "File": file, "New": true, "IPv6": true, "Subnets": []map[string]string{{"Prefix": subnet}}}
	if name == "shared" {
		request["Options"] = map[string]string{"works.weave.shared": "true"}
	}
	if code, text := n.gates[0].asks(t, http.MethodPost, "/network", request, nil); code != http.StatusOK {
		t.Fatalf("create %s: %d %s", name, code, text)
	}
	for _, g := range n.gates {
		eventually(t, soon, func() error {
			if r := g.weave("status", "networks"); !strings.Contains(r.Stdout, subnet) {
				return fmt.Errorf("host%d lacks %s: %v", g.Index, subnet, r)
			}
			return nil
		})
	}
	return file
}

// request returns the request that puts a new container into a network.
func (g *gate) request(t *testing.T, name, network string) (*lab.NS, map[string]any) {
	t.Helper()
	request := map[string]any{"Container": name, "Name": name, "Interface": "eth0", "Owner": "netavark", "Network": network}
	if g.user != nil {
		b, err := g.user.NewBox()
		must(t, err)
		request["Namespace"] = fmt.Sprintf("/proc/%d/ns/net", b.PID)
		return b.NS, request
	}
	c, err := g.NewContainer()
	must(t, err)
	request["Namespace"] = c.Path()
	return c.NS, request
}

// start adds a party that is a container in a separate network.
func (n *clientNet) start(t *testing.T, g *gate, name, network string) {
	t.Helper()
	ns, request := g.request(t, name, network)
	var got endpoint
	if code, text := g.asks(t, http.MethodPost, "/endpoint", request, &got); code != http.StatusOK || len(got.Addresses) < 2 {
		t.Fatalf("start %s: %d %s", name, code, text)
	}
	n.admit(t, name, party{ns, addressOnly(got.Addresses[0]), addressOnly(got.Addresses[1])})
}

// seat waits until a host lists a client's addresses in a network. It adds them as the party CLIENT@NETWORK.
func (n *clientNet) seat(t *testing.T, g *gate, c *stock, network string) (p party) {
	t.Helper()
	g.lists(t, c.name, "in "+network, func(l listedClient) bool {
		for _, in := range l.Networks {
			if in.Name == network && len(in.Addresses) == 2 {
				p = party{c.NS, in.Addresses[0], in.Addresses[1]}
			}
		}
		return p.ns != nil
	})
	n.parties[c.name+"@"+network] = p
	return p
}

// grant gives a client other networks, and puts the printed line into its file.
func (c *stock) grant(t *testing.T, g *gate, networks ...string) {
	t.Helper()
	line := g.does(t, words("client enable %s --network %s", c.name, strings.Join(networks, " --network "))...)
	list, ok := strings.CutPrefix(strings.TrimSpace(line), "AllowedIPs = ")
	if !ok {
		t.Fatalf("enable prints %q", line)
	}
	c.config.AllowedIPs = nil
	for text := range strings.SplitSeq(list, ", ") {
		c.config.AllowedIPs = append(c.config.AllowedIPs, netip.MustParsePrefix(text))
	}
}

// A client reaches the networks that it was given and no others, at every kind of host. host1 has no container in a separate network.
//
//	client ┄┄ host1 ═══ host2 ═══ host3 (a user's) ┄┄ client
//	 front              shop      cart
//	 back               db
func TestClientNetworks(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	n := newClientNet(t, "root root user", "--password", "word", "--trusted-subnets", "10.99.0.0/24")
	n.onKernelPath(t)
	front := n.create(t, "front", "10.9.1.0/24")
	n.create(t, "back", "10.9.2.0/24")
	n.start(t, n.gates[1], "shop", "front")
	n.start(t, n.gates[2], "cart", "front")
	n.start(t, n.gates[1], "db", "back")
	for args, want := range map[string]string{
		"--network fronts":                       "did you mean front?",
		"--network front --route 192.168.7.0/24": "add --network weave",
	} {
		if r := n.gates[0].weave(words("client add typo %s", args)...); r.RC != 1 || !strings.Contains(r.Stderr, want) {
			t.Errorf("%s: %v; want %q", args, r, want)
		}
	}
	t.Run("root", func(t *testing.T) { n.keepsApart(t, n.gates[0]) })
	t.Run("user", func(t *testing.T) { n.keepsApart(t, n.gates[2]) })

	c := n.install(t, n.add(t, n.gates[0], "laptop", "--network", "front"), n.NewDevice)
	c.tap(t)
	seat := n.seat(t, n.gates[1], c, "front")
	t.Run("no container gets its address", func(t *testing.T) {
		for _, g := range n.gates {
			n.seat(t, g, c, "front")
			_, request := g.request(t, "rival", "front")
			request["Addresses"] = []string{seat.ip}
			if code, text := g.asks(t, http.MethodPost, "/endpoint", request, nil); code == http.StatusOK || !strings.Contains(text, seat.ip) {
				t.Errorf("host%d answers %d %s", g.Index, code, text)
			}
		}
	})
	t.Run("moves and restarts", func(t *testing.T) {
		for _, g := range []*gate{n.gates[2], n.gates[1], n.gates[0]} {
			c.tapTo(t, g)
			n.pass(t, "shop laptop@front 80", "cart laptop@front 80", "laptop shop 80", "laptop cart 80")
		}
		n.gates[0].does(t, "stop")
		n.gates[0].launch(t)
		n.meshed(t, n.gates...)
		n.pass(t, "laptop shop 80", "cart laptop@front 80")
	})
	t.Run("the network is created anew", func(t *testing.T) {
		for i, name := range []string{"shop", "cart"} {
			if code, text := n.gates[1+i].asks(t, http.MethodDelete, "/endpoint?interface=eth0&container="+name, nil, nil); code >= 300 {
				t.Fatalf("stop %s: %d %s", name, code, text)
			}
		}
		eventually(t, soon, func() error {
			if r := n.gates[0].weave("status", "networks"); strings.Contains(r.Stdout, "host3(") || strings.Count(r.Stdout, "host2(") > 1 {
				return fmt.Errorf("front still has containers: %v", r)
			}
			return nil
		})
		must(t, os.Remove(front))
		n.create(t, "other", "10.9.4.0/24") // makes the host look for the files at once
		n.gates[0].lists(t, c.name, "without a network", func(l listedClient) bool { return len(l.Networks) == 1 && len(l.Networks[0].Subnets) == 0 })
		n.create(t, "front", "10.9.3.0/24")
		n.start(t, n.gates[1], "shop2", "front")
		const remedy = "'weave client enable laptop --network front'"
		for _, command := range []string{"client list", "status"} {
			if out := n.gates[1].does(t, words("%s", command)...); !strings.Contains(out, "10.9.3.0/24, which the file of laptop lacks: "+remedy) {
				t.Errorf("%s does not say that the file is out of date:\n%s", command, out)
			}
		}
		c.grant(t, n.gates[1], "front")
		c.tap(t)
		n.pass(t, "laptop shop2 80")
		if out := n.gates[1].does(t, "status"); strings.Contains(out, remedy) {
			t.Errorf("the problem stays:\n%s", out)
		}
	})
	t.Run("a shared network", func(t *testing.T) {
		n.create(t, "shared", "10.40.5.0/24")
		n.start(t, n.gates[1], "near", "shared")
		c.grant(t, n.gates[0], "front", "shared")
		c.config.AllowedIPs = append(c.config.AllowedIPs, netip.MustParsePrefix("10.32.0.0/12"))
		c.tap(t)
		n.pass(t, "laptop near 80", "laptop shop2 icmp")
		n.fail(t, "laptop web2 80")
		findsAt(t, c.NS, c.config.DNS[0].String(), "near.weave.local.", mdns.TypeA, n.parties["near"].ip)
		findsAt(t, c.NS, c.config.DNS[0].String(), "web2.weave.local.", mdns.TypeA)
	})
	n.gates[0].does(t, "reset", "--force") // while it holds a network for the client
}

// keepsApart tests what a host does for clients in separate networks.
func (n *clientNet) keepsApart(t *testing.T, g *gate) {
	c := n.install(t, n.add(t, g, fmt.Sprint("pad", g.Index), "--network", "front"), n.NewDevice)
	if has := c.config.AllowedIPs; len(has) != 3 || has[0].String() != "10.9.1.0/24" || !has[1].Addr().Is6() || has[2].String() != "10.32.0.0/32" {
		t.Errorf("AllowedIPs = %v, want the subnets of front and the name server", has)
	}
	c.tap(t)
	seat, there, server := n.seat(t, g, c, "front"), c.name+"@front", c.config.DNS[0].String()
	for _, name := range []string{"shop", "cart"} {
		for _, service := range []string{"icmp", "80", "udp", "big", "bigudp"} {
			n.pass(t, c.name+" "+name+" "+service, name+" "+there+" "+service)
		}
		p := n.parties[name]
		for _, ip := range []string{p.ip, "[" + p.ip6 + "]"} {
			must(t, c.AskTCP(echoes(t, p.ns, ip+":7"), make([]byte, 1<<20), settle))
		}
		comesFrom(t, c.NS, p.ip+":82", serves(t, p.ns, p.ip+":82"), seat.ip)
		findsAt(t, c.NS, server, name+".weave.local.", mdns.TypeA, p.ip)
		findsAt(t, c.NS, server, name+".weave.local.", mdns.TypeAAAA, p.ip6)
		findsAt(t, p.ns, g.resolver(t), c.name+".weave.local.", mdns.TypeA, seat.ip)
	}
	if table := g.does(t, "client", "list"); !strings.Contains(table, "networks: front ("+seat.ip+")") {
		t.Errorf("the list lacks the network:\n%s", table)
	}

	// The exit's file leads everything into the tunnel.
	exit := n.install(t, n.add(t, g, fmt.Sprint("exit", g.Index), "--network", "front", "--exit"), n.NewDevice)
	exit.tap(t)
	c.config.AllowedIPs = slices.Clone(exit.config.AllowedIPs)
	c.tap(t)
	n.seat(t, g, exit, "front")
	n.pass(t, exit.name+" shop 80", exit.name+" "+there+" 80", c.name+" shop 80")
	var denied []string
	for _, from := range []*stock{c, exit} {
		for _, name := range []string{"db", g.web} {
			findsAt(t, from.NS, server, name+".weave.local.", mdns.TypeA)
			denied = append(denied, from.name+" "+name+" 80", from.name+" "+name+" icmp", name+" "+from.name+" 80")
		}
	}
	n.fail(t, append(denied, exit.name+" "+c.name+" 80")...)

	t.Run("policy", func(t *testing.T) {
		n.rule(t, "group pad client "+c.name+"\ngroup app name shop,cart\nallow pad -> app tcp 80\ndefault deny\n")
		n.pass(t, c.name+" shop 80", c.name+" cart 80")
		n.fail(t, c.name+" shop 81", c.name+" cart 81", exit.name+" shop 80", exit.name+" cart 80", "shop "+there+" 80", exit.name+" "+there+" 80")
	})

	c.grant(t, n.gates[1], "back", "weave") // the tunnel stays up
	n.pass(t, c.name+" db 80", c.name+" "+g.web+" 80", g.web+" "+c.name+" 80")
	findsAt(t, c.NS, server, "db.weave.local.", mdns.TypeA, n.parties["db"].ip)
	findsAt(t, c.NS, server, g.web+".weave.local.", mdns.TypeA, n.parties[g.web].ip)
	findsAt(t, c.NS, server, "shop.weave.local.", mdns.TypeA)
	n.fail(t, c.name+" shop 80", "shop "+there+" 80")
	g.does(t, "client", "remove", c.name)
	g.does(t, "client", "remove", exit.name)
}
