package guest

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"weave.example/weave/netns-tests/lab"
	"weave.example/weave/runtime/encryption"
	"weave.example/weave/runtime/netlink"
)

// ip runs the program of that name.
func (e *end) ip(format string, args ...any) {
	e.t.Helper()
	e.command(strings.Fields("ip " + fmt.Sprintf(format, args...))...)
}

// otherIPsec sets up IPsec as another program would: in transport mode for UDP, and a tunnel between the addresses 10.6.0.N.
func (e *end) otherIPsec(other *end) {
	e.t.Helper()
	for i, mode := range []string{"transport", "tunnel"} {
		for _, way := range [][2]*end{{e, other}, {other, e}} {
			spi := 1000 + 10*i + way[0].Index
			e.ip("xfrm state add src %s dst %s proto esp spi %d mode %s aead rfc4106(gcm(aes)) 0x%040d 128", way[0].local, way[1].local, spi, mode, spi)
		}
	}
	e.ip("xfrm policy add dst %s proto udp dir out tmpl proto esp", e.peer)
	e.ip("xfrm policy add src %s proto udp dir in tmpl proto esp", e.peer)
	e.ip("xfrm policy add dst 10.6.0.%d dir out tmpl src %s dst %s proto esp mode tunnel", other.Index, e.local, e.peer)
	e.ip("xfrm policy add src 10.6.0.%d dir in tmpl src %s dst %s proto esp mode tunnel", other.Index, e.peer, e.local)
	e.ip("address add 10.6.0.%d/24 dev eth0", e.Index)
}

// With GRO, the offload decrypts a packet before any filter sees it. A rule for ESP or for a tunnel's outer address then matches nothing.
// All rules for the decrypted packet still do. That holds for any IPsec of the host.
func TestFirewallBehindOffload(t *testing.T) {
	for name, gro := range map[string]bool{"without GRO": false, "with GRO": true} {
		t.Run(name, func(t *testing.T) {
			p := newPairOn(t, false, lab.Config{Hosts: 2, Plain: gro})
			p.a.otherIPsec(p.b)
			p.b.otherIPsec(p.a)
			p.a.tunnel()
			p.b.tunnel()
			transport := p.b
			tunnel := &end{overlay: "10.6.0.2"}
			p.a.reaches(transport)
			p.a.reaches(tunnel)
			for _, c := range []struct {
				to         *end
				hook, rule string
				passes     bool
			}{
				{transport, `ingress device "eth0"`, "meta l4proto esp", gro},
				{transport, "input", "meta l4proto esp", gro},
				{transport, "input", "ip saddr " + p.a.local.String(), false},
				{transport, "input", `iifname "eth0"`, false},
				{transport, "input", "udp dport 6784", false},
				{tunnel, "input", "ip saddr " + p.a.local.String(), gro},
				{tunnel, "input", "meta ipsec exists", false},
			} {
				t.Logf("%s: %s drop", c.hook, c.rule)
				p.b.nft(fmt.Sprintf("table inet own { chain coming { type filter hook %s priority -500; %s drop; }; }", c.hook, c.rule))
				if c.passes {
					p.a.reaches(c.to)
				} else {
					p.a.silent(c.to)
				}
				p.b.nft("delete table inet own")
			}
			p.b.ip("xfrm state flush")
			p.b.nft("table inet own { chain coming { type filter hook input priority 0; meta l4proto esp counter drop; }; }")
			p.a.silent(transport)
			if table := p.b.nft("list table inet own"); strings.Contains(table, "packets 0 ") {
				t.Errorf("ESP without a state did not reach the rule: %s", table)
			}
		})
	}
}

// The offload is not loaded on a host that has other IPsec.
func TestNoOffloadBesideOtherIPsec(t *testing.T) {
	p := newPair(t, false)
	p.a.ip("xfrm policy add dst 192.0.2.9 dir out tmpl proto esp")
	for _, e := range []*end{p.a, p.b} {
		var log strings.Builder
		k, err := netlink.Open(netlink.Config{Bridge: "other", Namespace: e.Path()}, slog.New(slog.NewTextHandler(&log, nil)))
		must(t, err)
		defer k.Close()
		e.shield() // a second daemon's policies do not count
		k.OffloadESP()
		_, err = k.IPsec(vxlanPort+1, []encryption.IPsec{{Local: e.local, Peer: e.peer}})
		must(t, err)
		if got := strings.Contains(log.String(), "another program uses IPsec"); got != (e == p.a) {
			t.Errorf("host%d logs: %s", e.Index, &log)
		}
	}
}
