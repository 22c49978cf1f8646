package netnstests

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// traceCase is a fault that is planted in a working connection.
type traceCase struct {
	name, cause string
	says        string // a part of the trace
	port        string // the default is 80
	v6          bool
	hosts       string // pairs of the source's and the destination's host; the default is "13", and "31" as a variant
	plant       func(p *tracePair)
}

// traceCases returns the cases for a network in which root runs the hosts 1 and 2, and a user the host 3.
func traceCases(n *clientNet) []traceCase {
	inSource := func(script string) func(*tracePair) { return func(p *tracePair) { p.sh(p.from.NS, script) } }
	inDestination := func(script string) func(*tracePair) { return func(p *tracePair) { p.sh(p.to.NS, script) } }
	sourceFilter := func(hook, rule string) func(*tracePair) {
		return func(p *tracePair) { p.filter(p.from.NS, "inet", hook, rule) }
	}
	destinationFilter := func(hook, rule string) func(*tracePair) {
		return func(p *tracePair) { p.filter(p.to.NS, "inet", hook, rule) }
	}
	// underlay drops the kernel path's packets for the destination. Its heartbeats pass, so weave does not change the path.
	underlay := func(condition string) func(*tracePair) {
		return func(p *tracePair) {
			inner := fmt.Sprintf(`$(printf 0x%%02x%%02x%%02x%%02x %s)`, strings.ReplaceAll(p.ip, ".", " "))
			p.filter(n.Under, "bridge", "forward", "meta l4proto udp @th,224,16 0x0800 @th,368,32 "+inner+" "+condition+" drop")
		}
	}
	closed := func(p *tracePair) { p.stopListening() }
	const wrongMAC = "lladdr 02:00:00:00:00:99 nud permanent dev ethwe"
	return []traceCase{
		{name: "TCP", cause: "none", says: "mtu measured failed=false: full-size packets of", hosts: "13 31 11 33"},
		{name: "kernel path", cause: "none", says: "host1 to host2: kernel", hosts: "12"},
		{name: "UDP", cause: "none", port: "udp/90"},
		{name: "ping", cause: "none", port: "icmp"},
		{name: "TCP by IPv6", cause: "none", v6: true, says: "mtu measured"},
		{name: "UDP by IPv6", cause: "none", v6: true, port: "udp/90", hosts: "12"},
		{name: "ping by IPv6", cause: "none", v6: true, port: "icmp", hosts: "31"},
		{name: "ping is dropped and TCP is not", cause: "none", says: "mtu computed", hosts: "12", plant: destinationFilter("input", "meta l4proto icmp drop")},
		{name: "TCP adapts to a small MTU", cause: "none", says: "packets of 1000 bytes pass", hosts: "12", plant: inDestination("ip link set ethwe mtu 1000")},
		{name: "port is redirected", cause: "none", says: "the probe passed a step that was reported as failing", plant: func(p *tracePair) {
			p.port = "82"
			p.sh(p.to.NS, `nft "table ip t { chain c { type nat hook prerouting priority -100; tcp dport 82 redirect to 80; }; }"`)
		}},

		{name: "rule", cause: "policy", says: "by line 1: deny * -> * tcp 81", plant: func(p *tracePair) { p.port = "81" }},
		{name: "rule for IPv6", cause: "policy", v6: true, hosts: "12", plant: func(p *tracePair) { p.port = "81" }},
		{name: "no route", cause: "no-route", plant: inSource("ip route flush dev ethwe")},
		{name: "blackhole route", cause: "no-route", says: "blackhole", v6: true, hosts: "31", plant: inSource("ip route add blackhole $TO")},
		{name: "routing rule for the port", cause: "no-route", hosts: "13", plant: inSource("ip rule add ipproto tcp dport 80 prohibit")},
		{name: "route by another interface", cause: "wrong-route", says: "by other0", plant: inSource(
			"ip link add other0 up type veth peer other1; ip link set other1 up; ip route add $TO dev other0")},
		{name: "route by a dead gateway", cause: "wrong-route", hosts: "13", plant: inSource("ip route add $TO via 10.47.255.1")},
		{name: "no route back", cause: "no-route-back", plant: inDestination("ip route add unreachable $FROM")},
		{name: "source's interface is down", cause: "interface-down", plant: inSource("ip link set ethwe down")},
		{name: "destination's interface is down", cause: "interface-down", plant: inDestination("ip link set ethwe down")},
		{name: "source's address is removed", cause: "address-missing", plant: inSource("ip -4 address flush dev ethwe")},
		{name: "destination's address is removed", cause: "address-missing", plant: inDestination("ip -4 address flush dev ethwe")},
		{name: "wrong neighbour", cause: "wrong-neighbour", plant: inSource("ip neighbour replace $TO " + wrongMAC)},
		{name: "wrong neighbour on the way back", cause: "wrong-neighbour", v6: true, plant: inDestination("ip neighbour replace $FROM " + wrongMAC)},
		{name: "duplicate address", cause: "duplicate-address", hosts: "13", plant: func(p *tracePair) {
			twin := newTraceEnd(p.T, p.from.gate)
			p.sh(twin.NS, "ip address add $TO/12 dev ethwe")
			p.sh(p.from.NS, "ip neighbour replace $TO dev ethwe nud permanent lladdr "+stationOn(p.T, twin.NS, 1, 0, twin.ip).mac.String())
		}},
		{name: "small MTU in the destination", cause: "mtu", port: "udp/90", says: "has 1000", hosts: "12", plant: inDestination("ip link set ethwe mtu 1000")},
		{name: "small MTU on the underlay", cause: "mtu", says: "--mtu 1000", hosts: "12", plant: underlay("meta length gt 1150")},
		{name: "stopped program", cause: "not-listening", plant: closed},
		{name: "stopped UDP program", cause: "not-listening", port: "udp/90", v6: true, plant: closed},
		{name: "program on loopback", cause: "wrong-binding", says: "127.0.0.1:83", plant: func(p *tracePair) {
			p.port = "83"
			must(p.T, p.to.Up("lo"))
			listens(p.T, p.to.NS, "127.0.0.1:83")
		}},
		{name: "program does not accept", cause: "not-accepting", hosts: "13", plant: func(p *tracePair) {
			p.port = "83"
			must(p.T, p.to.Do(func() error {
				fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
				p.Cleanup(func() { unix.Close(fd) })
				return cmp.Or(err, unix.Bind(fd, &unix.SockaddrInet4{Port: 83}), unix.Listen(fd, 0))
			}))
			first, err := p.from.Dial(p.ip+":83", soon)
			must(p.T, err)
			p.Cleanup(func() { first.Close() })
		}},
		{name: "program is stuck", cause: "not-accepting", says: "leaves the probe in its queue", plant: func(p *tracePair) {
			p.port = "83"
			listens(p.T, p.to.NS, ":83")
		}},
		{name: "UDP program is stuck", cause: "not-accepting", hosts: "13", plant: func(p *tracePair) {
			p.port = "udp/91"
			inbox, err := p.to.Listen(":91")
			must(p.T, err)
			p.Cleanup(func() { inbox.Close() })
		}},
		{name: "namespace without a resolver", cause: "none", says: "no resolv.conf of its own"},
		{name: "one of two replicas", cause: "not-listening", says: "it fails for 1 of 2 replicas", plant: func(p *tracePair) {
			other := newTraceEnd(p.T, n.gates[1])
			stop := other.serve(p.T)
			other.gate.does(p.T, "dns-add", other.target, "-h", p.asked+".weave.local")
			eventually(p.T, soon, func() error { return p.typed.knows(p.asked, other.ip) })
			p.ip = other.ip
			p.expect("none", "arrives at all 2 replicas")
			stop()
		}},
		// The cause depends on whether the host has noticed the container's end.
		{name: "stopped container", cause: "container-stopped unused-address", hosts: "13", plant: func(p *tracePair) {
			p.asked, p.ip = "10.47.255.5", "10.47.255.5" // no other case's container gets this address once it is free
			p.to.gate.does(p.T, "attach", p.ip+"/12", p.to.target)
			p.works()
			p.stopListening()
			must(p.T, p.to.stop())
		}},
		{name: "offline client", cause: "client-offline", hosts: "31", plant: func(p *tracePair) {
			p.ip = n.add(p.T, p.typed, "tablet").ip
			p.asked = p.ip
		}},
		{name: "unknown name", cause: "unknown-name", hosts: "13", plant: func(p *tracePair) { p.asked, p.ip = "nosuch", "10.47.255.2" }},
		{name: "unused address", cause: "unused-address", plant: func(p *tracePair) { p.asked, p.ip = "10.47.255.3", "10.47.255.3" }},
		{name: "other subnet", cause: "other-subnet", plant: func(p *tracePair) {
			p.ip = fmt.Sprintf("192.168.%d.1", p.to.gate.Index)
			p.to.gate.does(p.T, "attach", p.ip+"/24", p.to.target)
			p.asked = p.ip
		}},
		{name: "other network", cause: "other-network", hosts: "31", plant: func(p *tracePair) {
			p.asked, p.ip = "10.47.255.4", "10.47.255.4"
			p.to.gate.does(p.T, "detach", p.to.target)
			plug(p.T, p.to.gate.RunDir, http.MethodPost, p.to.target, 7, p.ip+"/12")
		}},
		{name: "source drops", cause: "firewall-source", says: "blocks outgoing", plant: sourceFilter("output", "tcp dport 80 drop")},
		{name: "source rejects", cause: "firewall-source", hosts: "31", plant: sourceFilter("output", "tcp dport 80 reject")},
		{name: "source drops the answer", cause: "firewall-source", says: "drops the answer", port: "icmp", plant: sourceFilter("input", "ip saddr $TO drop")},
		{name: "destination drops", cause: "firewall-destination", says: "which has the tables inet end", plant: destinationFilter("input", "tcp dport 80 drop")},
		{name: "destination drops neighbour discovery", cause: "firewall-destination", says: "neighbour discovery", v6: true, hosts: "13", plant: func(p *tracePair) {
			p.filter(p.to.NS, "inet", "input", "drop")
			p.sh(p.from.NS, "ip neighbour flush all")
		}},
		{name: "destination resets", cause: "firewall-destination", says: "rejects", plant: destinationFilter("input", "tcp dport 80 reject with tcp reset")},
		{name: "destination rejects UDP", cause: "firewall-destination", port: "udp/90", v6: true, plant: destinationFilter("input", "udp dport 90 reject")},
		{name: "destination drops UDP", cause: "unknown", says: "a firewall may drop it", port: "udp/90", hosts: "13", plant: destinationFilter("input", "udp dport 90 drop")},
		{name: "host drops", cause: "firewall-host", says: "on the host host1", hosts: "12 21 13 31 11", plant: func(p *tracePair) {
			p.filter(n.Hosts[0].NS, "bridge", "forward", "ip daddr $TO drop")
		}},
		{name: "host drops the answer", cause: "firewall-host", says: "on the host host2 drops the answer", hosts: "12", plant: func(p *tracePair) {
			p.filter(n.Hosts[1].NS, "bridge", "forward", "ip saddr $TO drop")
		}},
		{name: "underlay drops", cause: "firewall-between", hosts: "12", plant: underlay("")},
	}
}

// Each verdict must name the fault that was planted, and agree with a real connection.
func TestTrace(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	needs(t, "nft", "ip")
	n := newClientNet(t, "root root user")
	traceAwaitKernelPath(t, n.gates[0], n.gates[1])

	t.Run("faults", func(t *testing.T) {
		n.rule(t, "deny * -> * tcp 81\ndefault allow\n")
		var cases errgroup.Group
		cases.SetLimit(12) // they mostly wait for lost packets; more would starve the daemons beside other tests
		for i, c := range traceCases(n) {
			for hosts := range strings.FieldsSeq(cmp.Or(c.hosts, "13 31")) {
				test := func(t *testing.T) {
					p := newTracePair(t, n.gates[hosts[0]-'1'], n.gates[hosts[1]-'1'])
					if p.port = cmp.Or(c.port, p.port); c.v6 {
						p.asked, p.ip = p.to.ip6, p.to.ip6
					}
					p.typeOn(n.gates[i%len(n.gates)])
					if p.works(); c.plant != nil {
						c.plant(p)
					}
					p.expect(c.cause, c.says)
				}
				cases.Go(func() error {
					t.Run(fmt.Sprintf("%s from host%c to host%c", c.name, hosts[0], hosts[1]), test)
					return nil
				})
			}
		}
		_ = cases.Wait() // they fail their own tests
	})

	t.Run("default deny", func(t *testing.T) {
		p := newTracePair(t, n.gates[2], n.gates[1])
		p.typeOn(n.gates[0])
		n.rule(t, "allow * -> * tcp 81\ndefault deny\n")
		p.port = "81"
		p.expect("none", "allows it by line 1", "mtu computed")
		p.port = "udp/90"
		lines := p.expect("policy", "by default", fmt.Sprintf("allow %s -> %s udp 90", p.from.name, p.to.name)).Verdict.PolicyLines
		n.rule(t, strings.Join(lines, "\n")+"\ndefault deny\n")
		p.expect("none", "allows it by line 3")
	})

	t.Run("UDP program that does not answer", func(t *testing.T) {
		p := newTracePair(t, n.gates[0], n.gates[2])
		p.typeOn(n.gates[0])
		p.works()
		inbox, err := p.to.Listen(":91")
		must(t, err)
		defer inbox.Close()
		p.port = "udp/91"
		var reader errgroup.Group
		reader.Go(func() error {
			_, err := inbox.Expect("weave trace\n", settle)
			return err
		})
		if report := p.trace(); !report.Verdict.Arrives {
			t.Error("the datagram does not arrive")
		}
		must(t, reader.Wait())
	})

	t.Run("text and log", func(t *testing.T) {
		out := n.gates[2].does(t, "trace", "web1", "web2", "80")
		for _, want := range []string{"web1 on host1 (", "\nlistener  ok    measured  ", "\nVerdict: tcp/80 from web1 arrives at web2"} {
			if !strings.Contains(out, want) {
				t.Errorf("the output lacks %q:\n%s", want, out)
			}
		}
		if !strings.Contains(n.Hosts[0].Log(), "other="+n.parties["web2"].ip) {
			t.Error("host1 has not logged the probe")
		}
		refused(t, n.Hosts[0], 1, `no container is called "nosuch"`, "trace", "nosuch", "web2")
		refused(t, n.Hosts[0], 1, "the same container", "trace", "web1", n.parties["web1"].ip)
		refused(t, n.Hosts[0], 1, "is not the address of one container", "trace", "web1", "127.0.0.1")
		refused(t, n.Hosts[0], 1, "'weave expose' gives it one", "trace", "web1", "host2")
		refused(t, n.Hosts[0], 1, "should be PORT", "trace", "web1", "web2", "http")
		refused(t, n.Hosts[0], 1, "cannot send SCTP", "trace", "web1", "web2", "sctp/9")
	})
}

// traceAwaitKernelPath waits until a trace finds the kernel path in both directions. Its reports may be a second behind the overlay that
// 'status connections' shows.
func traceAwaitKernelPath(t *testing.T, a, b *gate) {
	t.Helper()
	for from, to := range map[*gate]*gate{a: b, b: a} {
		eventually(t, settle, func() error {
			if r := from.weave("trace", from.web, to.web); !strings.Contains(r.Stdout, ": kernel") {
				return fmt.Errorf("host%d: %v", from.Index, r)
			}
			return nil
		})
	}
}

// An end is not a container, or is gone.
func TestTraceFarEnds(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	n := newClientNet(t, "root root user")
	g := n.gates[0]
	p := newTracePair(t, g, n.gates[1])
	p.typeOn(g)
	container := p.to.ip

	host := &traceEnd{NS: n.Hosts[1].NS}
	host.serve(t)
	p.ip, _, _ = strings.Cut(strings.TrimSpace(n.gates[1].does(t, "expose")), "/")
	p.asked = "host2"
	p.expect("none", "the host host2 is exposed", "listener unknown")
	p.port = "82"
	p.expect("not-listening")

	phone := n.connect(t, g, "phone")
	p.asked, p.ip, p.port = "phone", phone.ip, "udp/90"
	p.expect("none", "the client phone, which is connected")
	refused(t, g.Host, 1, "is not a container", "trace", "host2", "web1")
	must(t, phone.tunnel.Close())
	traceFromClients(t, n)

	desk, err := n.connect(t, g, "office", "--route", "192.168.7.0/24").LAN("192.168.7.1/24", "192.168.7.2/24")
	must(t, err)
	(&traceEnd{NS: desk}).serve(t)
	p.asked, p.ip, p.port = "192.168.7.2", "192.168.7.2", "80"
	p.expect("none", "in the site behind the client office")
	traces(t, g.weave, p.ip+" "+p.from.name, "none")

	// The source has a route to this machine, but trace must not use it.
	p.asked, p.ip, p.port = "192.168.8.2", "192.168.8.2", "udp/90"
	p.sh(host.NS, "ip address add $TO/32 dev lo")
	p.sh(p.from.NS, "ip route add $TO dev ethwe")
	if v := p.trace().Verdict; v.Cause != "outside" || v.Confirmed {
		t.Errorf("an address outside the network: %+v", v)
	}

	// The phone is still listed as connected. A handshake of the last five seconds counts as a sign of life.
	g.lists(t, "phone", "quiet", func(c listedClient) bool { return time.Since(c.LastHandshake) > 5*time.Second })
	traces(t, g.weave, "laptop1 web1 80", "none")
	traces(t, g.weave, "phone web1 80", "client-offline", "no longer answers")

	must(t, n.Partition([]*lab.Host{n.Hosts[0], n.Hosts[2]}, n.Hosts[1:2])) // a firewall drops everything
	p.asked, p.ip, p.port = container, container, "80"
	p.expect("host-unreachable", "host2")
}

// traceFromClients traces from a client of root's host and from one of the user's.
func traceFromClients(t *testing.T, n *clientNet) {
	weave := n.gates[1].weave
	n.create(t, "front", "10.9.1.0/24")
	n.start(t, n.gates[1], "shop", "front")
	for _, g := range []*gate{n.gates[0], n.gates[2]} {
		c := n.connect(t, g, fmt.Sprint("laptop", g.Index), "--network", "weave", "--network", "front")
		seat := n.seat(t, n.gates[1], c, "front")
		n.pass(t, c.name+" shop 80")
		traces(t, weave, c.name+" "+g.web+" 80", "none", "packets of 1280 bytes pass", "resolver are not tested")
		traces(t, weave, c.name+" web2 udp/90", "none", "web2 answered")
		traces(t, weave, c.name+" shop 80", "none", "("+seat.ip+")", "network front")
		traces(t, weave, c.name+" "+n.parties["shop"].ip6, "none")
		traces(t, weave, c.name+" shop 82", "not-listening")
		traces(t, weave, "shop "+c.name+" 80", "none", "belongs to the client")
	}
	n.add(t, n.gates[1], "tablet", "--network", "front")
	traces(t, weave, "tablet shop 80", "client-offline")
	n.connect(t, n.gates[2], "guest", "--exit")
	weave = n.gates[2].weave
	traces(t, weave, "guest laptop3 80", "none")
	traces(t, weave, "guest shop 80", "other-network", "'weave client enable guest --network weave --network front'")
	traces(t, weave, "guest "+n.Hosts[0].IP+" 80", "outside", "none could be sent")
	listens(t, n.parties["web1"].ns, ":83")
	traces(t, weave, "guest web1 83", "not-accepting")
	t.Run("policy", func(t *testing.T) {
		n.rule(t, "group servers name web*\ndefault deny\n")
		traces(t, weave, "guest web3 udp/90", "policy", " group guest client guest\n", " allow guest -> servers udp 90\n")
	})
}

// Hosts 1 and 3 reach each other only through host 2, whose link has a small MTU that no ICMP reports.
func TestTraceRelayed(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 3})
	must(t, l.Join([2]int{1, 2}, [2]int{2, 3}), l.Hosts[1].SetMTU(1300))
	var gates []*gate
	for _, h := range l.Hosts {
		g := &gate{Host: h, flags: []string{"--nickname", fmt.Sprint("host", h.Index), "--no-restart", "--password", "word", l.Hosts[1].IP}}
		g.launch(t)
		gates = append(gates, g)
	}
	p := newTracePair(t, gates[0], gates[2])
	p.typeOn(gates[0])
	p.works()
	eventually(t, settle, func() error { // frames may take the control connections at first
		if text := p.trace().text; !strings.Contains(text, "host1 to host3: relayed") || !strings.Contains(text, "mtu measured failed=false") {
			return errors.New(text)
		}
		return nil
	})
	p.expect("none")

	gates[2].does(t, "stop")
	eventually(t, settle, func() error {
		if r := gates[0].weave("status", "peers"); strings.Contains(r.Stdout, "host3") {
			return fmt.Errorf("host3 has not left: %v", r)
		}
		return nil
	})
	p.asked = p.ip
	p.expect("host-unreachable", "host3, the host of")
}

// Docker names the interfaces of these containers, which may use only their own addresses. web is in two networks.
func TestTraceDocker(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1, "--bridge=none")[0] // a way out has IPv6 only with Docker's firewall
	good(t, m.Docker("network", "create", "-d", "weavemesh", "back"))
	good(t, m.Docker("run", "-d", "--name", "db", "--net", "back", lab.ImageName, "httpd", "-f"))
	good(t, m.Docker("run", "-d", "--name", "web", "--net", "weave", lab.ImageName))
	if r := m.Weave("trace", "web", "db", "80"); r.RC != 2 || !strings.Contains(r.Stdout, "db in the network back [other-network]") {
		t.Error(r)
	}
	good(t, m.Docker("network", "connect", "back", "web"))
	succeeds(t, m.Docker, "exec", "web", "nc", "-w1", "db", "80")
	prints(t, "Verdict: tcp/80 from web arrives at db", m.Weave, "trace", "web", "db", "80")

	outlet := good(t, m.Docker("exec", "db", "sh", "-c", "set -- $(ip -o -4 address show dev eth0); echo ${4%/*}"))
	traces(t, m.Weave, "web "+outlet+" 80", "outside", "is the way out of db on", address(t, m, "db"), "container_iface_prefix=eth")
	traces(t, m.Weave, "db "+outlet+" 80", "outside", "is the way out of db on")
	traces(t, m.Weave, "web "+outlet+"0 80", "outside", "the subnet of containers' ways out")
	traces(t, m.Weave, "web 192.0.2.1 80", "outside", "is not in weave's network")
	good(t, m.Docker("exec", "db", "httpd", "-p", outlet+":81"))
	traces(t, m.Weave, "web db 81", "wrong-binding", "its way out", "container_iface_prefix=eth")
	good(t, m.Docker("network", "create", "-d", "weavemesh", "--ipv6", "--subnet", "fd00:9::/64", "six"))
	good(t, m.Docker("run", "-d", "--name", "mail", "--net", "six", lab.ImageName))
	outlet = prints(t, ":", m.Docker, "exec", "mail", "sh", "-c", "set -- $(ip -o -6 address show dev eth0 scope global); echo ${4%/*}")
	traces(t, m.Weave, "mail "+outlet, "outside", "is the way out of mail on", "weave address, fd00:9::")

	good(t, m.Docker("pause", "db"))
	traces(t, m.Weave, "web db 80", "container-paused", "docker unpause db")
	traces(t, m.Weave, "db web", "container-paused")
	good(t, m.Docker("unpause", "db"))

	good(t, m.Docker("exec", "web", "sh", "-c", "echo 10.47.255.9 db >>/etc/hosts"))
	traces(t, m.Weave, "web db 80", "wrong-address", "/etc/hosts in web gives 10.47.255.9")
	traces(t, m.Weave, "web db.back 80", "none", "a query from web")

	good(t, m.Docker("run", "-d", "--name", "lone", "--dns", "127.0.0.9", "--label", "weave.dns=false", lab.ImageName))
	traces(t, m.Weave, "db lone", "not-attached", "'docker network connect back lone'")
	traces(t, m.Weave, "lone web", "not-attached", "'weave attach lone'")
	good(t, m.Weave("attach", "lone"))
	traces(t, m.Weave, "lone web", "lookup-failed", "127.0.0.9 cannot be reached")
	traces(t, m.Weave, "lone "+good(t, m.Docker("inspect", "-f", "{{.Id}}", "web")), "none", "not looked up")
}

// A container that Docker reveals during a trace has not stopped.
func TestTraceWhileStarting(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	good(t, m.Docker("run", "-d", "--name", "db", "--net", "weave", lab.ImageName, "httpd", "-f"))
	for i := range 3 {
		name := fmt.Sprint("web", i)
		started := make(chan lab.Result, 1)
		go func() { started <- m.Docker("run", "-d", "--name", name, "--net", "weave", lab.ImageName) }()
		for len(started) == 0 {
			if r := m.Weave("trace", name, "db", "80"); strings.Contains(r.Stdout, name+" has stopped") {
				t.Error(r)
			}
		}
		good(t, <-started)
	}
}
