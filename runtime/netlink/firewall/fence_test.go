package firewall

import (
	"errors"
	"net"
	"net/netip"
	"testing"
	"time"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/stack/tally"
)

// linked returns two namespaces with a link between them. Each has an address in 203.0.113.0/24 and 2001:db8::/64, which ends in 1 or 2.
func linked(t *testing.T) (first, second *netns.NS) {
	t.Helper()
	first = namespace(t)
	second = namespace(t)
	must(t, first.LinkAdd(&vnl.Veth{Name: "eth0", PeerName: "eth0", PeerNamespace: vnl.NsFd(second.FD())}))
	for ns, end := range map[*netns.NS]string{first: "1", second: "2"} {
		link, err := ns.LinkByName("eth0")
		must(t, err)
		for _, text := range []string{"203.0.113." + end + "/24", "2001:db8::" + end + "/64"} {
			a, err := vnl.ParseAddr(text)
			must(t, err)
			a.Flags = unix.IFA_F_NODAD
			must(t, ns.AddrAdd(link, a))
		}
		must(t, ns.LinkSetUp(link))
	}
	return first, second
}

// A flow is a TCP connection or a pair of UDP sockets.
type flow struct{ client, server net.Conn }

// openFlow connects a client to a new server. If that has an ephemeral port, the client has a low one, as it may behind NAT.
func openFlow(t *testing.T, network string, from, to *netns.NS, at netip.AddrPort) (f flow) {
	t.Helper()
	dial := func() (err error) {
		d := net.Dialer{Timeout: 5 * time.Second}
		if at.Port() >= tally.FirstEphemeral {
			d.LocalAddr = map[string]net.Addr{"tcp": &net.TCPAddr{Port: 2000}, "udp": &net.UDPAddr{Port: 2000}}[network]
		}
		f.client, err = d.Dial(network, at.String())
		return err
	}
	if network == "udp" {
		must(t, from.Do(dial))
		must(t, to.Do(func() (err error) {
			f.server, err = net.DialUDP("udp", net.UDPAddrFromAddrPort(at), f.client.LocalAddr().(*net.UDPAddr))
			return err
		}))
	} else {
		must(t, to.Do(func() error {
			l, err := net.Listen("tcp", at.String())
			if err != nil {
				return err
			}
			defer l.Close()
			if err := from.Do(dial); err != nil {
				return err
			}
			f.server, err = l.Accept()
			return err
		}))
	}
	t.Cleanup(func() { must(t, errors.Join(f.client.Close(), f.server.Close())) })
	return f
}

// delivers reports whether a byte arrives within a time.
func delivers(from, to net.Conn, limit time.Duration) bool {
	_, _ = from.Write([]byte{1}) // only an arrival matters
	_ = to.SetReadDeadline(time.Now().Add(limit))
	_, err := to.Read(make([]byte, 1))
	return err == nil
}

// A fence cuts the connections that it denies, also older ones whose server sends first. Allowed ones, DNS and replies pass.
func TestFence(t *testing.T) {
	for _, c := range []struct{ network, inside, outside string }{
		{"tcp", "203.0.113.1", "203.0.113.2"},
		{"udp", "203.0.113.1", "203.0.113.2"},
		{"tcp", "2001:db8::1", "2001:db8::2"},
		{"udp", "2001:db8::1", "2001:db8::2"},
	} {
		t.Run(c.network+" "+c.outside, func(t *testing.T) {
			t.Parallel()
			container, world := linked(t)
			server := netip.MustParseAddr(c.outside)
			out := func(port uint16) flow {
				return openFlow(t, c.network, container, world, netip.AddrPortFrom(server, port))
			}
			in := func(port uint16) flow {
				return openFlow(t, c.network, world, container, netip.AddrPortFrom(netip.MustParseAddr(c.inside), port))
			}
			asking := out(80)
			pushed := out(81)
			kept := out(443)
			served := in(8080)
			const patience, glance = 5 * time.Second, 50 * time.Millisecond
			command(t, container, "table inet early { chain c { ct state new; }; }", "-f", "-") // tracking begins before the fence applies
			delivers(pushed.server, pushed.client, patience)
			delivers(kept.server, kept.client, patience)
			must(t, SetFence(container, runtime.Fence{Policy: []runtime.FenceRule{
				{Allow: true, To: []netip.Prefix{netip.PrefixFrom(server, server.BitLen())}, Protos: []uint8{6, 17}, Ports: []runtime.PortRange{{First: 443, Last: 444}}},
				{To: []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0"), netip.MustParsePrefix("::/0")}},
			}}))
			for name, f := range map[string]flow{
				"an older allowed connection": kept, "a new one": out(444), "DNS": out(53),
				"an older client of the container": served, "a new client at a high port": in(61001),
			} {
				if !delivers(f.client, f.server, patience) || !delivers(f.server, f.client, patience) {
					t.Errorf("%s is cut", name)
				}
			}
			for name, f := range map[string]flow{"client": asking, "server": pushed} {
				if delivers(f.client, f.server, glance) {
					t.Errorf("an older denied connection passes if its %s sends first", name)
				}
			}
			must(t, SetFence(container, runtime.Fence{}))
			if f := out(82); !delivers(f.client, f.server, patience) {
				t.Error("a connection is cut without a fence")
			}
		})
	}
}
