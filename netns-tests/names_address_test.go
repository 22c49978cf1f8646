package netnstests

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
	"weave.example/weave/runtime"
)

// asked is a name server address that containers of an earlier release may still use. That release derived it from the host's name.
const asked = "169.254.102.99"

// nameAt queries a name server once by UDP and once by TCP, and expects the addresses want.
func nameAt(t *testing.T, n *lab.NS, server, name string, want ...string) {
	t.Helper()
	for _, network := range []string{"udp", "tcp"} {
		m, err := query(n, network, server, name, mdns.TypeA)
		if err != nil || !slices.Equal(addresses(m), want) {
			t.Errorf("%s of %s by %s: %v, %v, not %v", name, server, network, m, err, want)
		}
	}
}

// A container's resolv.conf stays valid when its host's peer name changes or the host is reset. This includes a file written by an earlier
// release:
//
//	c ── host1
func TestNameServerAddressStays(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 1})
	h := l.Hosts[0]
	launch(t, h)
	c := named(t, h, "10.2.1.1/24", "--name", "web")
	at := nameServer(t, h)
	both := func() {
		t.Helper()
		nameAt(t, c.NS, asked, "web.weave.local.", "10.2.1.1")
		nameAt(t, c.NS, at, "web.weave.local.", "10.2.1.1")
	}
	both()
	if r := h.Policy("default deny\n"); r.RC != 0 {
		t.Fatal(r)
	}
	both()
	run(t, h, "stop")
	launch(t, h, "--name", "02:00:00:00:00:77") // this changes the bridge's MAC
	both()
	run(t, h, "reset")
	launch(t, h)
	run(t, h, "attach", "10.2.1.1/24", "--name", "web", c.Name)
	both()
	if now := nameServer(t, h); now != at {
		t.Errorf("the name server was at %s and is at %s", at, now)
	}
	must(t, c.Do(func() error { // a scan of the range must add only a few addresses to the bridge
		for i := range 100 {
			s, err := net.DialUDP("udp4", nil, &net.UDPAddr{IP: net.IPv4(169, 254, 90, byte(i)), Port: 53})
			if err != nil {
				return err
			}
			_, _ = s.Write([]byte("x"))
			_ = s.Close()
		}
		return nil
	}))
	both()
	if now := system(t, h.NS, "ip", "-4", "address", "show", "weave"); strings.Count(now, "inet 169.254.") > 5 {
		t.Errorf("the bridge has %s", now)
	}
}

// The name server's addresses also work without root.
func TestNameServerAddressOfUsers(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	u := user(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
	b, _ := box(t, u, "10.2.1.1/24", "--name", "web")
	for _, text := range []string{"default allow\n", "default deny\n"} {
		userRun(t, u.Policy(text))
		for _, at := range []string{runtime.ServiceAddress().String(), asked} {
			nameAt(t, b.NS, at, "web.weave.local.", "10.2.1.1")
		}
	}
}

// All hosts use the same name server address. No frame with that address leaves a host, on the kernel path or in user space.
//
//	c1 ── host1 ═══ host2 ── c2
func TestNameServerAddressStaysOnHost(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	for name, flags := range map[string][]string{"fastdp": nil, "sleeve": {"--no-fastdp"}} {
		t.Run(name, func(t *testing.T) {
			l := mesh(t, lab.Config{Hosts: 2}, flags...)
			h1, h2 := l.Hosts[0], l.Hosts[1]
			if flags == nil {
				onFast(t, h1, h2)
			}
			c1, c2 := named(t, h1, "10.2.1.1/24", "--name", "web"), named(t, h2, "10.2.1.2/24", "--name", "db")
			at := nameServer(t, h1)
			marker := string(netip.MustParseAddr(at).AsSlice())
			old := string(netip.MustParseAddr(asked).AsSlice())
			ping := string(netip.MustParseAddr("10.2.1.1").AsSlice())
			// Just after its launch, host2's own bridge sends IGMP reports from the same address.
			own := macOf(t, h2.NS, "weave")
			var sniffers []*lab.Sniffer
			for _, what := range []string{marker, old, ping} {
				s, err := h2.Sniff("", what, own)
				must(t, err)
				sniffers = append(sniffers, s)
			}
			for range 3 { // make both sides send ARP requests
				system(t, c1.NS, "ip", "neighbour", "flush", "dev", "ethwe")
				system(t, h1.NS, "ip", "neighbour", "flush", "dev", "weave")
				nameAt(t, c1.NS, at, "web.weave.local.", "10.2.1.1")
				nameAt(t, c1.NS, asked, "web.weave.local.", "10.2.1.1")
			}
			pings(t, c1, "10.2.1.2", soon) // earlier frames have arrived once this is answered
			for _, s := range sniffers {
				eventually(t, soon, func() error {
					if s.Seen().Frames < sniffers[2].Seen().Frames || sniffers[2].Seen().Marked == 0 {
						return errors.New("frames are still being read")
					}
					return nil
				})
			}
			for i, s := range sniffers {
				if got := s.Stop(); (got.Marked > 0) != (i == 2) {
					t.Errorf("host2 saw %d frames with %x: %x", got.Marked, []string{marker, old, ping}[i], got.Sample)
				}
			}
			resolves(t, c2, "web.weave.local.", "10.2.1.1")
		})
	}
}

// Two daemons on one host serve their containers at the same name server address. Each has a separate address for the host's programs.
//
//	a ── one, host1, two ── b
func TestNameServersOfTwoDaemons(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	system(t, h.NS, "sysctl", "-qw", "net.ipv4.conf.all.rp_filter=1") // strict mode needs a return route to each daemon's containers
	second := []string{"WEAVE_STATE_DIR=" + t.TempDir(), "WEAVE_RUN_DIR=" + t.TempDir()}
	two := func(args ...string) string {
		t.Helper()
		r := h.WeaveEnv(second, args...)
		if r.RC != 0 {
			t.Fatal(r)
		}
		return r.Stdout
	}
	launch(t, h)
	two("launch", "--port", "7783", "--http-addr", "", "--status-addr", "", "--ipalloc-range", "")
	a := named(t, h, "10.2.1.1/24", "--name", "web")
	b, err := h.NewContainer()
	must(t, err)
	two("attach", "10.3.1.1/24", "--name", "web", b.Name)
	at := nameServer(t, h)
	check := func() {
		t.Helper()
		nameAt(t, a.NS, at, "web.weave.local.", "10.2.1.1")
		nameAt(t, b.NS, at, "web.weave.local.", "10.3.1.1")
		nameAt(t, a.NS, asked, "web.weave.local.", "10.2.1.1")
		nameAt(t, b.NS, asked, "web.weave.local.", "10.3.1.1")
	}
	check()
	for range 2 {
		if one, other := run(t, h, "dns-lookup", "web"), two("dns-lookup", "web"); one != "10.2.1.1\n" || other != "10.3.1.1\n" {
			t.Errorf("the host finds web at %q and %q", one, other)
		}
	}
	run(t, h, "stop")
	nameAt(t, b.NS, at, "web.weave.local.", "10.3.1.1")
	launch(t, h)
	check()
	two("reset")
	nameAt(t, a.NS, at, "web.weave.local.", "10.2.1.1")
}
