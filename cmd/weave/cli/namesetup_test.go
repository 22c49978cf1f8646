package cli

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The setup matches the resolver that the host really uses. The directory of NetworkManager's dnsmasq alone proves nothing.
// systemd-resolved ignores an interface without a routable address. It is left alone if no program uses it, or if it would send all queries
// to weave.
func TestChooseSetup(t *testing.T) {
	at := netip.MustParseAddrPort("169.254.64.54:53")
	bridge, exposed := hostLink{name: "weave"}, hostLink{name: "weave", routable: true}
	const lan, stub = "etc/resolv.conf=nameserver 192.168.1.1\n", "etc/resolv.conf=nameserver 127.0.0.53\n"
	const nss = "etc/nsswitch.conf=passwd: files\nhosts: files resolve [!UNAVAIL=return] dns\n"
	const resolved, conf, running = "run/systemd/resolve/stub-resolv.conf", "etc/NetworkManager/dnsmasq.d/x", "run/NetworkManager/dnsmasq.pid"
	for _, c := range []struct {
		files []string
		at    netip.AddrPort
		link  hostLink
		says  string
		auto  bool // --apply does it
	}{
		{nil, at, hostLink{}, "'weave proxy'", false},
		{[]string{resolved}, at, hostLink{}, "'weave proxy'", false},
		{[]string{resolved}, at, bridge, "'weave expose'", false},
		{[]string{resolved}, at, exposed, "resolvectl dns weave 169.254.64.54\n", true},
		{[]string{resolved, stub}, at, exposed, "resolvectl dns weave 169.254.64.54\n", true},
		{[]string{resolved, lan, nss}, at, exposed, "resolvectl dns weave 169.254.64.54\n", true},
		{[]string{resolved, lan}, at, exposed, "nameserver 169.254.64.54\n", false},
		{[]string{resolved}, netip.MustParseAddrPort("192.168.1.10:53"), hostLink{name: "eth0", routable: true}, "without --dns-listen-address", false},
		{[]string{conf}, at, bridge, "nameserver 169.254.64.54\n", false},
		{[]string{conf, running}, at, bridge, "server=/weave.local/169.254.64.54", true},
		{nil, at, bridge, "nameserver 169.254.64.54\n", false},
		{nil, netip.MustParseAddrPort("127.0.0.1:5300"), hostLink{name: "lo"}, "cannot name port 5300", false},
	} {
		root := t.TempDir()
		for _, file := range c.files {
			file, text, _ := strings.Cut(file, "=")
			if err := os.MkdirAll(filepath.Dir(filepath.Join(root, file)), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(root, file), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		s := chooseSetup(root, c.at, c.link, "weave.local")
		if got := s.String(); !strings.Contains(got, c.says) || s.manual == c.auto {
			t.Errorf("%v, %+v: %q (by hand: %t), want %q", c.files, c.link, got, s.manual, c.says)
		}
	}
}
