package netnstests

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// bridged sets whether the host shows bridged packets to iptables, as Docker wants it. It skips the test where the kernel cannot.
func bridged(t *testing.T, h *lab.Host, on bool) {
	t.Helper()
	for _, key := range []string{"iptables", "ip6tables"} {
		if err := h.Sysctl("net/bridge/bridge-nf-call-"+key, map[bool]string{true: "1", false: "0"}[on]); err != nil {
			skip.Because(t, "bridged packets are not shown to iptables here: ", err)
		}
	}
}

// shop is a network with services and their clients:
//
//	outside (host3) ── host1 :8080 ── web, near, stranger
//	                   host2 ──────── far, db
type shop struct {
	gateway, gateway6 string
	outside           *lab.Host
	clients           map[string]*lab.NS
}

func openShop(t *testing.T) (*shop, []*lab.Host) {
	t.Helper()
	l := newLab(t, lab.Config{Hosts: 3})
	one, two, outside := l.Hosts[0], l.Hosts[1], l.Hosts[2]
	launch(t, one)
	launch(t, two, one.IP)
	waitMesh(t, one, two)
	s := &shop{outside: outside, clients: map[string]*lab.NS{"host1": one.NS, "host2": two.NS, "outside": outside.NS}}
	for name, h := range map[string]*lab.Host{"web": one, "near": one, "stranger": one, "far": two, "db": two} {
		c, ip := attached(t, h, "--name", name)
		s.clients[name] = c.NS
		if name == "web" || name == "db" {
			for _, ip := range []string{ip, v6Of(t, c, ip)} {
				answersBoth(t, c.NS, net.JoinHostPort(ip, "80"))
			}
		}
	}
	s.gateway = strings.TrimSpace(run(t, one, "expose"))
	s.gateway6, _, _ = strings.Cut(strings.Fields(run(t, one, "ps", "weave:expose"))[3], "/")
	for _, ip := range []string{outside.IP, outside.IP6} {
		answersBoth(t, outside.NS, net.JoinHostPort(ip, "5432"))
	}
	for _, proto := range []string{"", "/udp"} {
		run(t, one, "service", "export", "0.0.0.0:8080"+proto, "web:80")
		run(t, one, "service", "export", "[::]:8080"+proto, "web:80") // the kernel forwards it, and the daemon relays 8081 for IPv6
		run(t, one, "service", "export", "8081"+proto, "db:80")
		run(t, one, "service", "import", "sql:5432"+proto, outside.IP+":5432", "["+outside.IP6+"]:5432")
	}
	return s, l.Hosts
}

// answersBoth serves TCP and UDP at one address.
func answersBoth(t *testing.T, n *lab.NS, addr string) {
	t.Helper()
	greets(t, n, addr, "hey.")
	echo, err := n.EchoUDP(addr)
	must(t, err)
	t.Cleanup(func() { echo.Close() })
}

// asks tries a port of host1 from a client by TCP and UDP over IPv4 and IPv6. It returns the combinations that were answered.
func (s *shop) asks(client, port string, limit time.Duration) string {
	at := []string{s.gateway, s.gateway6}
	if strings.HasPrefix(client, "host") || client == "outside" {
		at = []string{"10.99.0.1", "fd99::1"}
	}
	n := s.clients[client]
	answered := make([]string, 4)
	var all sync.WaitGroup
	for i, ip := range at {
		addr := net.JoinHostPort(ip, port)
		all.Go(func() {
			if c, err := n.Dial(addr, limit); err == nil {
				if _ = c.SetDeadline(time.Now().Add(limit)); talk(c, limit) == nil {
					answered[i] = []string{"tcp4 ", "tcp6 "}[i]
				}
				c.Close()
			}
		})
		all.Go(func() {
			if n.AskUDP(addr, []byte("question"), limit) == nil {
				answered[2+i] = []string{"udp4 ", "udp6 "}[i]
			}
		})
	}
	all.Wait()
	return strings.TrimSpace(strings.Join(answered, ""))
}

// are checks that the allowed clients get answers from a port of host1, and the denied ones do not.
func (s *shop) are(t *testing.T, port string, allowed string, denied string) {
	t.Helper()
	var all sync.WaitGroup
	for name := range strings.FieldsSeq(allowed) {
		all.Go(func() {
			if err := lab.Eventually(soon, func() error {
				if got := s.asks(name, port, time.Second); got != "tcp4 tcp6 udp4 udp6" {
					return fmt.Errorf("%s is answered by port %s to %q", name, port, got)
				}
				return nil
			}); err != nil {
				t.Error(err)
			}
		})
	}
	for name := range strings.FieldsSeq(denied) {
		all.Go(func() {
			if got := s.asks(name, port, 300*time.Millisecond); got != "" {
				t.Errorf("%s is answered by port %s to %s", name, port, got)
			}
		})
	}
	all.Wait()
}

// routed adds the routes that are needed without masquerading: from outside to the network, and from the web server through host1.
func (s *shop) routed(t *testing.T) {
	t.Helper()
	for _, way := range [][]string{{"-4", "10.32.0.0/12", "10.99.0.1", s.gateway}, {"-6", s.gateway6 + "/108", "fd99::1", s.gateway6}} {
		system(t, s.outside.NS, "ip", way[0], "route", "replace", way[1], "via", way[2])
		system(t, s.clients["web"], "ip", way[0], "route", "replace", "default", "via", way[3])
	}
}

// Policies apply to published ports and imported services, with or without bridge-nf-call-iptables.
func TestPolicyOfServices(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	s, hosts := openShop(t)
	one := hosts[0]
	groups := "group gate subnet " + s.gateway + "/32," + s.gateway6 + "/128\ngroup clients name near,far\ngroup far name far\ngroup web name web\ngroup db name db\n" +
		"group outside subnet 10.99.0.0/24,fd99::/64\n"
	for _, on := range []bool{true, false} {
		bridged(t, one, on)
		t.Run(fmt.Sprint("iptables sees bridged packets ", on), func(t *testing.T) {
			set := func(rules string) {
				t.Helper()
				if r := one.Policy(groups + rules); r.RC != 0 || r.Stderr != "" {
					t.Fatal(r)
				}
			}
			set("allow gate -> web,db tcp,udp 80\nallow clients -> gate tcp,udp 8080,5432\ndefault deny\n")
			s.are(t, "8080", "host1 host2 outside near far", "stranger web")
			eventually(t, soon, func() error { // or a busy proxy would fill the set
				if led := nft(t, one, "list set bridge weave-policy led4"); strings.Contains(led, "expires 2h") || !strings.Contains(led, "expires") {
					return fmt.Errorf("want only short timeouts for the hairpin connections that have ended:\n%s", led)
				}
				return nil
			})
			s.are(t, "8081", "host1 host2 outside", "stranger near")
			s.are(t, "5432", "near far", "stranger web")
			set("allow clients -> *\ndefault deny\n")
			s.are(t, "8080", "", "host1 outside near far")
			set("deny gate -> web\ndeny far -> gate\ndefault allow\n")
			s.are(t, "8080", "", "host1 outside near stranger")
			s.are(t, "8081", "outside near stranger", "far")
			s.are(t, "5432", "near stranger", "far")
			run(t, one, "expose", "--without-masquerade")
			s.routed(t)
			set("allow outside -> web tcp,udp 80\nallow clients -> gate tcp,udp 5432\ndefault deny\n")
			s.are(t, "8080", "outside host2", "near far")
			s.are(t, "5432", "near far", "stranger")
			warned(t, one, "masquerades", "expose")
		})
	}
}

// A policy does not affect traffic on the host's other bridges.
func TestPolicyLeavesOtherBridges(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	one := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, one)
	must(t, lab.Bridge(one.NS, dockerBridge, 1500), one.AddAddr(dockerBridge, "172.17.0.1/16"))
	var ends []*lab.NS
	for i := range 2 {
		c, err := one.NewContainer()
		must(t, err)
		port := fmt.Sprint("vethdocker", i)
		must(t, lab.Veth(one.NS, port, c.NS, "eth0", 1500), lab.Enslave(one.NS, port, dockerBridge), c.AddAddr("eth0", fmt.Sprintf("172.17.0.%d/16", 2+i)))
		ends = append(ends, c.NS)
	}
	_, ip := attached(t, one)
	b, _ := attached(t, one)
	reaches(t, b.NS, ip)
	if r := one.Policy("default deny\n"); r.RC != 0 {
		t.Fatal(r)
	}
	for _, on := range []bool{false, true} {
		bridged(t, one, on)
		reaches(t, ends[0], "172.17.0.3")
		reaches(t, ends[0], "172.17.0.1")
		reaches(t, one.NS, "172.17.0.3")
		cutOff(t, b.NS, ip)
	}
}
