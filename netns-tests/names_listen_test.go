package netnstests

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	mdns "github.com/miekg/dns"

	"weave.example/weave/netns-tests/lab"
)

// A daemon that listens on all addresses must not forward queries to itself, whichever of the host's addresses resolv.conf names.
func TestNamesAtAllAddresses(t *testing.T) {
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
