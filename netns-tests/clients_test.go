package netnstests

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Clients are members of the network at every kind of host. With a password, traffic between hosts stays in user space. Without one, root's
// hosts use the kernel path.
//
//	client ┄┄ host1 ═══ host2 ═══ host3 (a user's) ┄┄ client
//	           web1      web2      web3
func TestClientTraffic(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	upstream := []string{"--dns-upstream", lab.OutsideIP}
	t.Run("password", func(t *testing.T) {
		n := newClientNet(t, "root root user", append(upstream, "--password", "word", "--no-fastdp")...)
		n.openOutside(t)
		t.Run("root", func(t *testing.T) { n.serve(t, n.gates[0]) })
		t.Run("user", func(t *testing.T) { n.serve(t, n.gates[2]) })
		n.keptNoKey(t)
	})
	t.Run("open", func(t *testing.T) {
		n := newClientNet(t, "root root user", upstream...)
		n.openOutside(t)
		n.onKernelPath(t)
		t.Run("root", func(t *testing.T) { n.serve(t, n.gates[0]) })
		t.Run("only the adding host answers", func(t *testing.T) {
			c := n.connect(t, n.gates[1], "bound")
			c.tapTo(t, n.gates[0])
			n.isolated(t, c.name)
			c.tapTo(t, n.gates[1])
			n.talks(t, c.name, n.gates...)
			n.gates[2].does(t, "client", "remove", c.name)
			n.loses(t, c, n.gates[1], time.Second)
		})
		n.keptNoKey(t)
	})
}

// onKernelPath waits until the first two hosts use the kernel path to each other.
func (n *clientNet) onKernelPath(t *testing.T) {
	t.Helper()
	for _, h := range n.Hosts[:2] {
		eventually(t, settle, func() error { return overlays(h, "fastdp", 1) })
	}
}

// openOutside adds the party "outside", which also is the name server for public.example.
func (n *clientNet) openOutside(t *testing.T) {
	t.Helper()
	outside, err := n.Outside()
	must(t, err)
	n.enterOutside(t, outside)
	var pc net.PacketConn
	must(t, outside.Do(func() (err error) {
		pc, err = net.ListenPacket("udp", lab.OutsideIP+":53")
		return err
	}))
	t.Cleanup(func() { pc.Close() })
	answer := mdns.HandlerFunc(func(w mdns.ResponseWriter, q *mdns.Msg) {
		m := new(mdns.Msg).SetRcode(q, mdns.RcodeNameError)
		if q.Question[0].Name == "public.example." {
			rr, _ := mdns.NewRR("public.example. 60 A " + lab.OutsideIP)
			m.Rcode, m.Answer = mdns.RcodeSuccess, []mdns.RR{rr}
		}
		_ = w.WriteMsg(m)
	})
	l := listens(t, outside, lab.OutsideIP+":53")
	go func() { _ = mdns.ActivateAndServe(nil, pc, answer) }()
	go func() { _ = mdns.ActivateAndServe(l, nil, answer) }()
}

func (n *clientNet) enterOutside(t *testing.T, outside *lab.NS) {
	t.Helper()
	n.parties["outside"] = party{outside, lab.OutsideIP, lab.OutsideIP6}
	for _, ip := range []string{lab.OutsideIP, lab.OutsideIP6} {
		greets(t, outside, net.JoinHostPort(ip, "80"), "hey.")
		echo, err := outside.EchoUDP(net.JoinHostPort(ip, "90"))
		must(t, err)
		t.Cleanup(func() { echo.Close() })
	}
}

// serve tests all that a host does for its clients.
func (n *clientNet) serve(t *testing.T, g *gate) {
	phone := n.connect(t, g, fmt.Sprint("phone", g.Index))
	for _, test := range []struct {
		name string
		run  func(*testing.T, *gate, *stock)
	}{
		{"traffic", n.carries},
		{"list", n.reports},
		{"names", n.namesBothWays},
		{"MSS", n.clamps},
		{"MTU", n.fits},
		{"multicast", n.sparesFloods},
		{"spoofing", n.holdsToAddress},
		{"NAT and roaming", n.followsRoaming},
		{"policy", n.enforces},
		{"exit", n.letsOut},
		{"site", n.routesSite},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(t, g, phone) })
	}
}

func (n *clientNet) carries(t *testing.T, _ *gate, c *stock) {
	n.talks(t, c.name, n.gates...)
	for _, g := range n.gates {
		n.pass(t, c.name+" "+g.web+" udp", g.web+" "+c.name+" udp")
		n.bulk(t, c.name, g.web)
	}
}

// bulk transfers data between two parties, both ways and in both families.
func (n *clientNet) bulk(t *testing.T, one, other string) {
	t.Helper()
	a, b := n.parties[one], n.parties[other]
	for _, way := range [][2]party{{a, b}, {b, a}} {
		for _, ip := range []string{way[1].ip, way[1].ip6} {
			_, err := lab.Transfer(way[0].ns, way[1].ns, net.JoinHostPort(ip, "5001"), 2<<20, settle)
			must(t, err)
		}
	}
}

func (n *clientNet) reports(t *testing.T, g *gate, c *stock) {
	before := g.shows(t, c.name, "connected")
	const size = 1000
	_, err := c.Ping(n.parties[g.web].ip, size, soon)
	must(t, err)
	got := g.shows(t, c.name, "connected")
	if got.Received < before.Received+size || got.Sent < before.Sent+size {
		t.Errorf("a ping of %d bytes leads from %+v to %+v", size, before, got)
	}
	host := fmt.Sprint("host", g.Index)
	if got.Host != host || !strings.HasPrefix(got.Endpoint, c.IP+":") || !slices.Equal(got.Addresses, []string{c.ip, c.ip6}) ||
		time.Since(got.LastHandshake).Abs() > 3*time.Minute || got.Exit || !got.Expires.IsZero() {
		t.Errorf("listed as %+v", got)
	}
	n.gates[1].lists(t, c.name, "connected to "+host, func(c listedClient) bool { return c.State == "connected" && c.Host == host })
	table := n.gates[1].does(t, "client", "list")
	if !slices.ContainsFunc(strings.Split(table, "\n"), func(line string) bool {
		return strings.Contains(line, c.name) && strings.Contains(line, c.ip) && strings.Contains(line, host)
	}) {
		t.Errorf("no line for %s in:\n%s", c.name, table)
	}
}

func (n *clientNet) namesBothWays(t *testing.T, _ *gate, c *stock) {
	server := c.config.DNS[0].String()
	findsAt(t, c.NS, server, "public.example.", mdns.TypeA, lab.OutsideIP)
	findsAt(t, c.NS, server, "nobody.weave.local.", mdns.TypeA)
	for _, g := range n.gates {
		web := n.parties[g.web]
		findsAt(t, c.NS, server, g.web+".weave.local.", mdns.TypeA, web.ip)
		findsAt(t, c.NS, server, g.web+".weave.local.", mdns.TypeAAAA, web.ip6)
		findsAt(t, web.ns, g.resolver(t), c.name+".weave.local.", mdns.TypeA, c.ip)
		findsAt(t, web.ns, g.resolver(t), c.name+".weave.local.", mdns.TypeAAAA, c.ip6)
	}
}

// resolver returns the name server of the host's containers.
func (g *gate) resolver(t *testing.T) string {
	t.Helper()
	first, _, _ := strings.Cut(g.does(t, "dns-args"), " ")
	return strings.TrimPrefix(first, "--dns=")
}

// clamps checks the segment size with a client whose user has raised the MTU, so that neither end limits it by itself.
func (n *clientNet) clamps(t *testing.T, g *gate, _ *stock) {
	c := n.install(t, n.add(t, g, fmt.Sprint("wide", g.Index)), n.NewDevice)
	c.config.MTU = 1420
	c.tap(t)
	n.talks(t, c.name, n.gates[1])
	a, b := n.parties[c.name], n.parties["web2"]
	for _, way := range [][2]party{{a, b}, {b, a}} {
		for ip, headers := range map[string]int{way[1].ip: 40, way[1].ip6: 60} {
			l := listens(t, way[1].ns, net.JoinHostPort(ip, "0"))
			dialled, err := way[0].ns.Dial(l.Addr().String(), soon)
			must(t, err)
			defer dialled.Close()
			must(t, l.(*net.TCPListener).SetDeadline(time.Now().Add(soon)))
			accepted, err := l.Accept()
			must(t, err)
			defer accepted.Close()
			const timestamps = 12
			for _, end := range []net.Conn{dialled, accepted} {
				if size := segmentSize(t, end) + timestamps + headers; size != 1280 {
					t.Errorf("connected to %s, %s sends packets of %d bytes", ip, end.LocalAddr(), size)
				}
			}
		}
	}
}

func segmentSize(t *testing.T, c net.Conn) (size int) {
	t.Helper()
	raw, err := c.(*net.TCPConn).SyscallConn()
	must(t, err)
	must(t, raw.Control(func(fd uintptr) { size, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG) }))
	must(t, err)
	return size
}

// fits checks that a container's long packets are fragmented or refused, and that none reaches the client as it is.
func (n *clientNet) fits(t *testing.T, _ *gate, c *stock) {
	tap, err := c.OpenTap(c.tunnel.Dev)
	must(t, err)
	defer tap.Close()
	for _, g := range n.gates {
		web := n.parties[g.web].ns
		must(t, web.PingFragments(c.ip, 4000, soon)) // in fragments of the container's MTU
		for ip, headers := range map[string]int{c.ip: 28, c.ip6: 48} {
			eventually(t, soon, func() error {
				if _, err := web.Ping(ip, 1281-headers, 50*time.Millisecond); !errors.Is(err, unix.EMSGSIZE) {
					return fmt.Errorf("%s has not learned the MTU of %s: %v", g.web, ip, err)
				}
				return nil
			})
			_, err := web.Ping(ip, 1280-headers, soon)
			must(t, err)
		}
		n.pass(t, g.web+" "+c.name+" big", c.name+" "+g.web+" big")
	}
	if long, err := tap.Expect(100*time.Millisecond, func(packet []byte) bool { return len(packet) > 1280 }); err == nil {
		t.Errorf("the client got a packet of %d bytes: % x", len(long), long[:48])
	}
	for _, g := range n.gates {
		n.pass(t, g.web+" "+c.name+" bigudp", c.name+" "+g.web+" bigudp")
	}
}

func (n *clientNet) sparesFloods(t *testing.T, _ *gate, c *stock) {
	const marker = "to everybody"
	sniffer, err := c.Sniff(c.tunnel.Dev, marker)
	must(t, err)
	for _, g := range n.gates {
		web := n.parties[g.web].ns
		for _, to := range []string{"10.47.255.255:90", "224.0.0.1:90", "224.0.0.251:5353", "[ff02::1]:90"} {
			must(t, web.Send("ethwe", to, marker))
		}
		n.pass(t, g.web+" "+c.name+" udp") // sent after them
	}
	if seen := sniffer.Stop(); seen.Marked > 0 || seen.Frames == 0 {
		t.Errorf("%d of the client's %d packets were for everybody: % x", seen.Marked, seen.Frames, seen.Sample)
	}
}

func (n *clientNet) holdsToAddress(t *testing.T, g *gate, c *stock) {
	const counter = `weave_dropped_total{reason="spoofed"}`
	before, _ := metric(t, g.Host, counter)
	victim, target := n.parties["web2"], n.parties[g.web]
	inbox, err := target.ns.Listen(":91")
	must(t, err)
	defer inbox.Close()
	forged := map[string]string{victim.ip + "/32": target.ip, victim.ip6 + "/128": target.ip6, "192.168.9.9/32": target.ip}
	for cidr, to := range forged {
		must(t, c.AddAddr(c.tunnel.Dev, cidr))
		eventually(t, soon, func() error { return sendAs(c.NS, addressOnly(cidr), net.JoinHostPort(to, "91"), "forged") })
		must(t, c.DelAddr(c.tunnel.Dev, cidr))
	}
	eventually(t, soon, func() error {
		if now, _ := metric(t, g.Host, counter); now < before+len(forged) {
			return fmt.Errorf("%s went from %d to %d after %d forged packets", counter, before, now, len(forged))
		}
		return nil
	})
	if from, err := inbox.Expect("forged", 100*time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a datagram from %v arrived: %v", from, err)
	}
	must(t, sendAs(c.NS, c.ip, target.ip+":91", "honest"))
	_, err = inbox.Expect("honest", soon)
	must(t, err)
}

// followsRoaming connects a client behind NAT to a secondary address. Its router drops answers from the host's first address.
func (n *clientNet) followsRoaming(t *testing.T, g *gate, _ *stock) {
	second := fmt.Sprint("10.99.0.", 50+g.Index)
	must(t, g.Float(second))
	c := n.install(t, n.add(t, g, fmt.Sprint("nomad", g.Index), "--endpoint", second), n.NewDeviceBehindNAT)
	c.tap(t)
	n.talks(t, c.name, n.gates...)
	tcp := hold(t, n.parties["web2"].ns, c.NS, c.ip+":7")
	tcp.asks(t, soon)
	must(t, c.Roam())
	n.flows(t, c, g, soon)
	tcp.asks(t, soon)
	g.lists(t, c.name, "at "+c.IP, func(l listedClient) bool { return strings.HasPrefix(l.Endpoint, c.IP+":") })

	second = fmt.Sprint("fd99::", 50+g.Index)
	must(t, g.AddAddr("eth0", second+"/64"))
	defer func() { must(t, g.DelAddr("eth0", second+"/64")) }()
	for i, ip := range []string{g.IP6, second} { // the kernel would choose one of them as the source for both
		c := n.connect(t, g, fmt.Sprintf("six%d-%d", g.Index, i), "--endpoint", "["+ip+"]:6783")
		if shown := system(t, c.NS, "wg", "show", c.tunnel.Dev, "endpoints"); !strings.Contains(shown, "["+ip+"]:6783") {
			t.Errorf("a client of %s is answered from %s", ip, shown)
		}
	}
}

func (n *clientNet) enforces(t *testing.T, g *gate, phone *stock) {
	staff, guest := phone.name, n.connect(t, g, fmt.Sprint("guest", g.Index)).name
	far := n.connect(t, n.gates[1], fmt.Sprint("far", g.Index)).name
	n.pass(t, guest+" "+staff+" 80", staff+" "+guest+" 80", far+" "+staff+" 80", staff+" "+far+" 80")
	n.bulk(t, staff, guest)
	n.rule(t, `group staff client `+staff+`
group remote client *
group web name web*
allow staff -> web tcp 80
allow remote -> web tcp 81
allow staff -> remote tcp 80
allow web -> staff icmp
default deny
`)
	late := n.install(t, n.add(t, g, fmt.Sprint("late", g.Index)), n.NewDevice)
	late.tap(t)
	allowed := []string{staff + " " + guest + " 80", staff + " " + far + " 80"}
	denied := []string{guest + " " + staff + " 80", far + " " + staff + " 80", staff + " " + guest + " 81", guest + " " + staff + " icmp"}
	for _, h := range n.gates {
		allowed = append(allowed, staff+" "+h.web+" 80", guest+" "+h.web+" 81", late.name+" "+h.web+" 81", h.web+" "+staff+" icmp")
		denied = append(denied, guest+" "+h.web+" 80", staff+" "+h.web+" udp", h.web+" "+staff+" 80", h.web+" "+guest+" icmp")
	}
	n.pass(t, allowed...)
	n.fail(t, denied...)
	findsAt(t, late.NS, late.config.DNS[0].String(), "web2.weave.local.", mdns.TypeA, n.parties["web2"].ip)
}

func (n *clientNet) letsOut(t *testing.T, g *gate, _ *stock) {
	if g.user != nil && !lab.Ordinary() {
		must(t, g.Sysctl("net/ipv4/ping_group_range", "0 2147483647"))
	}
	c := n.install(t, n.add(t, g, fmt.Sprint("exit", g.Index), "--exit"), n.NewDeviceBehindNAT) // so that it reaches hosts by the tunnel
	c.tap(t)
	everything := []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0"), netip.MustParsePrefix("::/0")}
	if !slices.Equal(c.config.AllowedIPs, append(everything, netip.PrefixFrom(c.config.DNS[0], 32))) {
		t.Errorf("AllowedIPs = %v", c.config.AllowedIPs)
	}
	n.talks(t, c.name, n.gates...)
	n.pass(t, c.name+" outside 80", c.name+" outside udp")
	seen := serves(t, n.parties["outside"].ns, lab.OutsideIP+":82")
	comesFrom(t, c.NS, lab.OutsideIP+":82", seen, g.IP)
	_, err := lab.Transfer(c.NS, n.parties["outside"].ns, lab.OutsideIP+":5001", 4<<20, settle)
	must(t, err, c.AskTCP(echoes(t, n.parties["outside"].ns, lab.OutsideIP+":7"), make([]byte, 4<<20), settle))

	n.sparesHostPorts(t, c)

	editor := n.install(t, n.add(t, g, fmt.Sprint("editor", g.Index)), n.NewDevice)
	editor.config.AllowedIPs = everything
	editor.tap(t)
	n.flows(t, editor, g, soon)
	n.fail(t, editor.name+" outside 80", editor.name+" outside udp", editor.name+" outside icmp")
	if g.user == nil || !lab.Ordinary() { // an ordinary user's lab has no group that could be allowed to ping
		n.pass(t, c.name+" outside icmp")
	}
}

// sparesHostPorts checks that a client cannot send from its host's address to the UDP ports between hosts, which trust that address. A
// capture on host2 sees the datagrams whether or not something listens.
func (n *clientNet) sparesHostPorts(t *testing.T, c *stock) {
	t.Helper()
	const marker = "for a port between hosts"
	h := n.Hosts[1]
	sniffer, err := h.Sniff("eth0", marker)
	must(t, err)
	defer sniffer.Stop()
	for _, ip := range []string{h.IP, h.IP6} {
		for _, port := range []string{"6783", "6784", "6785"} {
			must(t, c.Send("", net.JoinHostPort(ip, port), marker))
		}
		other := net.JoinHostPort(ip, "6786")
		echo, err := h.EchoUDP(other)
		must(t, err)
		defer echo.Close()
		eventually(t, soon, func() error { return c.AskUDP(other, []byte("question"), time.Second) })
	}
	must(t, lab.Steadily(100*time.Millisecond, func() error {
		if seen := sniffer.Seen(); seen.Marked > 0 {
			return fmt.Errorf("host2 got % x", seen.Sample)
		}
		return nil
	}))
}

// echoes serves TCP's echo at addr until the test ends, and returns addr.
func echoes(t *testing.T, n *lab.NS, addr string) string {
	t.Helper()
	echo, err := n.EchoTCP(addr)
	must(t, err)
	t.Cleanup(func() { echo.Close() })
	return addr
}

// openSite joins a site by its router, and adds the party "desk". It returns the router, and the beginnings of the site's addresses.
//
//	desk ── office ┄┄ host
func (n *clientNet) openSite(t *testing.T, g *gate, flags ...string) (office *stock, v4, v6 string) {
	t.Helper()
	v4, v6 = fmt.Sprintf("192.168.%d.", 6+g.Index), fmt.Sprintf("fd07:%d::", g.Index)
	office = n.connect(t, g, fmt.Sprint("office", g.Index), append(flags, "--route", v4+"0/24", "--route", v6+"/64")...)
	desk, err := office.LAN(v4+"1/24", v4+"2/24", v6+"1/64", v6+"2/64")
	must(t, err)
	n.admit(t, "desk", party{desk, v4 + "2", v6 + "2"})
	return office, v4, v6
}

func (n *clientNet) routesSite(t *testing.T, g *gate, _ *stock) {
	office, v4, v6 := n.openSite(t, g)
	desk := n.parties["desk"].ns
	n.talks(t, "desk", n.gates...)
	n.bulk(t, "desk", "web2")
	web := n.parties["web2"]
	comesFrom(t, desk, web.ip+":82", serves(t, web.ns, web.ip+":82"), v4+"2")
	comesFrom(t, web.ns, v4+"2:82", serves(t, desk, ":82"), web.ip)
	later, _ := g.attach(t)
	reaches(t, later, v4+"2")

	t.Run("policy", func(t *testing.T) {
		n.rule(t, "group site client "+office.name+"\ngroup web name web*\nallow site -> web tcp 80\nallow web -> site tcp 81\ndefault deny\n")
		var denied []string
		for _, h := range n.gates {
			n.pass(t, "desk "+h.web+" 80", h.web+" desk 81")
			denied = append(denied, "desk "+h.web+" 81", h.web+" desk 80")
		}
		n.fail(t, denied...)
	})

	n.gates[1].does(t, "client", "remove", office.name)
	for _, h := range n.gates {
		eventually(t, soon, func() error {
			ns := n.parties[h.web].ns
			if routes := system(t, ns, "ip", "route", "show", "table", "all"); strings.Contains(routes, v4) || strings.Contains(routes, v6) {
				return fmt.Errorf("%s keeps a route to the site:\n%s", h.web, routes)
			}
			return nil
		})
	}
}
