package netnstests

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Clear text does not follow the default route when the interface of a trusted link goes down.
func TestClearTextStaysOnTrustedLink(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	for path, options := range map[string][]string{"fastdp": nil, "sleeve": {"--no-fastdp"}} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			const secret = "MARKER-for-the-private-link"
			l := newLab(t, lab.Config{Hosts: 2})
			one := l.Hosts[0]
			two := l.Hosts[1]
			must(t, lab.Veth(one.NS, "eth1", two.NS, "eth1", 1500))
			for _, h := range l.Hosts {
				must(t, h.AddAddr("eth1", lab.WANAddress(h.Index)+"/24"), h.Up("eth1"))
			}
			system(t, one.NS, "ip", "route", "replace", "default", "via", lab.WANAddress(two.Index))
			options = append(options, "--password", "word", "--trusted-subnets", "10.99.0.0/24")
			launch(t, one, options...)
			launch(t, two, append(slices.Clone(options), one.IP)...)
			p := joinPair(t, l)
			echo, err := p.c2.EchoUDP("10.2.1.2:7")
			must(t, err)
			defer echo.Close()
			public, err := one.Sniff("eth1", secret)
			must(t, err)
			defer public.Stop()
			ask := func() error { return p.c1.AskUDP("10.2.1.2:7", bytes.Repeat([]byte(secret), 4), 200*time.Millisecond) }
			shows(t, one, settle, "established unencrypted "+path)
			eventually(t, settle, ask)

			system(t, one.NS, "ip", "link", "set", "eth0", "down")
			_ = ask()
			run(t, one, "restart") // the next daemon knows the link without its route
			eventually(t, settle, ask)
			shows(t, one, settle, "established encrypted")

			system(t, one.NS, "ip", "link", "set", "eth0", "up")
			shows(t, one, settle, "established unencrypted "+path)
			eventually(t, settle, ask)
			if seen := public.Seen(); seen.Marked > 0 {
				t.Errorf("%d frames in clear on the public link", seen.Marked)
			}
		})
	}
}
