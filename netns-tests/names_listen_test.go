package netnstests

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A daemon that listens on all addresses must not forward queries to itself, whichever of the host's addresses resolv.conf names.
func TestNamesAtAllAddresses(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	h := l.Hosts[0]
	file := filepath.Join(l.Dir, "resolv.conf")
	must(t, os.WriteFile(file, []byte("nameserver 127.0.0.1\nnameserver 127.0.0.53\nnameserver 10.99.0.77\nnameserver 10.99.0.78\n"), 0o644))
	launch(t, h, "--dns-listen-address", "0.0.0.0:53", "--resolv-conf", file)
	matches(t, h, nil, `(?s)Upstream: 10\.99\.0\.77, 10\.99\.0\.78\n`)
	for _, a := range []string{"10.99.0.77/32", "10.99.0.78/32"} {
		if r := h.Run(t.Context(), nil, "", "ip", "address", "add", a, "dev", "lo"); r.RC != 0 {
			t.Fatal(r.Stderr)
		}
	}
	matches(t, h, nil, `(?s)Upstream: none\n`)
	c := named(t, h, "10.2.1.1/24", "--name", "web")
	for at, n := range map[string]*lab.NS{"127.0.0.1": h.NS, "10.99.0.77": h.NS, nameServer(t, h): c.NS} {
		for _, network := range []string{"udp", "tcp"} {
			if m, err := query(n, network, at, "www.example.com.", mdns.TypeA); err != nil || m.Rcode != mdns.RcodeServerFailure {
				t.Errorf("%s at %s, nobody to ask: %v, %v", network, at, m, err)
			}
			if m, err := query(n, network, at, "web.weave.local.", mdns.TypeA); err != nil || len(m.Answer) != 1 {
				t.Errorf("%s at %s: %v, %v", network, at, m, err)
			}
		}
	}
	// Docker's containers may query the host's address on their bridge, or any other address of the host.
	docker := dockerRules(t, h)
	for _, at := range []string{"172.17.0.1", h.IP} {
		eventually(t, soon, func() error {
			m, err := query(docker.NS, "udp", at, "web.weave.local.", mdns.TypeA)
			if err != nil || len(m.Answer) != 1 {
				return fmt.Errorf("a container of Docker at %s: %v, %w", at, m, err)
			}
			return nil
		})
	}
	// Other machines are refused, for names inside and outside the network.
	other := l.Hosts[1].NS
	for _, name := range []string{"web.weave.local.", "www.example.com."} {
		if m, err := query(other, "udp", h.IP, name, mdns.TypeA); err != nil || m.Rcode != mdns.RcodeRefused || len(m.Answer) > 0 {
			t.Errorf("another machine asks for %s: %v, %v", name, m, err)
		}
		if m, err := query(other, "tcp", h.IP, name, mdns.TypeA); err == nil {
			t.Errorf("another machine asks for %s over TCP: %v", name, m)
		}
	}
}

// With a specific listen address, the name server answers every machine that reaches it.
func TestNamesForOtherMachines(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	h := l.Hosts[0]
	launch(t, h, "--dns-listen-address", h.IP+":53")
	named(t, h, "10.2.1.1/24", "--name", "web")
	for _, network := range []string{"udp", "tcp"} {
		if m, err := query(l.Hosts[1].NS, network, h.IP, "web.weave.local.", mdns.TypeA); err != nil || len(m.Answer) != 1 {
			t.Errorf("%s: %v, %v", network, m, err)
		}
	}
}

// The name server answers containers on Docker's bridge at that bridge's address, unless another server would:
//
//	d ── docker0 ── host1 ── host2 (the LAN)
func TestNamesAtDefaultBridge(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	h, lan := l.Hosts[0], l.Hosts[1]
	serveOutside(t, lan, lan.IP, "192.0.2.1")
	launch(t, h, "--dns-upstream", lan.IP)
	named(t, h, "10.2.1.1/24", "--name", "web")
	hasTable := func() bool {
		return strings.Contains(h.Run(t.Context(), nil, "", "nft", "list", "tables").Stdout, "ip weave-service")
	}
	if strings.Contains(nft(t, h, "list", "table", "ip", "weave-service"), dockerBridge) {
		t.Error("a host without Docker has a redirection for it")
	}
	d := dockerRules(t, h)
	system(t, h.NS, "iptables", "-P", "INPUT", "DROP")
	system(t, h.NS, "iptables", "-A", "INPUT", "!", "-i", dockerBridge, "-j", "ACCEPT")
	gets := func(network, at, name, want string) {
		t.Helper()
		eventually(t, settle, func() error {
			if m, err := query(d.NS, network, at, name, mdns.TypeA); err != nil || !slices.Equal(addresses(m), []string{want}) {
				return fmt.Errorf("%s by %s at %s: %v, %w", name, network, at, m, err)
			}
			return nil
		})
	}
	unanswered := func(n *lab.NS, at string) {
		t.Helper()
		for _, network := range []string{"udp", "tcp"} {
			if m, err := query(n, network, at, "web.weave.local.", mdns.TypeA); err == nil {
				t.Errorf("%s is answered by %s at %s: %v", n.Name, network, at, m)
			}
		}
	}
	eventually(t, settle, func() error { // a dropped query would take long to fail
		if r := h.Run(t.Context(), nil, "", "iptables", "-S", "INPUT"); !strings.Contains(r.Stdout, "names for docker0") {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	gets("udp", "172.17.0.1", "web.weave.local.", "10.2.1.1")
	gets("tcp", "172.17.0.1", "web.weave.local.", "10.2.1.1")
	gets("udp", "172.17.0.1", "www.example.com.", "192.0.2.1")
	system(t, h.NS, "iptables", "-P", "INPUT", "ACCEPT")
	must(t, h.AddAddr(dockerBridge, "172.18.0.1/16"))
	gets("udp", "172.18.0.1", "web.weave.local.", "10.2.1.1")
	unanswered(d.NS, h.IP)
	system(t, lan.NS, "ip", "route", "add", "172.17.0.0/16", "via", h.IP)
	unanswered(lan.NS, "172.17.0.1")

	// Other servers: a published port, and sockets at one address and at all.
	system(t, h.NS, "iptables", "-I", "FORWARD", "-j", "ACCEPT")
	must(t, h.Sysctl("net/ipv4/ip_forward", "1"))
	publish := strings.Fields("DOCKER -t nat -d 172.17.0.1 -p udp --dport 53 -j DNAT --to-destination " + lan.IP)
	system(t, h.NS, append([]string{"iptables", "-A"}, publish...)...)
	system(t, lan.NS, "ip", "route", "del", "172.17.0.0/16")
	if m, err := query(d.NS, "udp", "172.17.0.1", "web.weave.local.", mdns.TypeA); err != nil || m.Rcode != mdns.RcodeNameError {
		t.Errorf("a published port: %v, %v", m, err)
	}
	system(t, h.NS, append([]string{"iptables", "-D"}, publish...)...)
	t.Run("one address", func(t *testing.T) {
		serveOutside(t, h, "172.17.0.1", "192.0.2.2")
		gets("udp", "172.17.0.1", "www.example.com.", "192.0.2.2")
		gets("udp", "172.18.0.1", "www.example.com.", "192.0.2.1")
		other := listens(t, h.NS, "172.17.0.1:53")
		must(t, d.Do(func() error {
			c, err := net.Dial("tcp", "172.17.0.1:53")
			if err == nil {
				t.Cleanup(func() { _ = c.Close() })
			}
			return err
		}))
		must(t, other.(*net.TCPListener).SetDeadline(time.Now().Add(soon)))
		c, err := other.Accept()
		must(t, err)
		must(t, c.Close(), other.Close())
	})
	gets("udp", "172.17.0.1", "web.weave.local.", "10.2.1.1")
	run(t, h, "stop")
	unanswered(d.NS, "172.17.0.1")
	serveOutside(t, h, "0.0.0.0", "192.0.2.3")
	launch(t, h, "--dns-upstream", lan.IP)
	gets("udp", "172.17.0.1", "www.example.com.", "192.0.2.3")
	gets("tcp", "172.17.0.1", "web.weave.local.", "10.2.1.1") // the other server has no TCP
	run(t, h, "reset")
	if hasTable() {
		t.Error("reset left the redirection")
	}
}
