package netnstests

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

var onPublicLink = regexp.MustCompile(`(?m)^.. 198\.51\.100\.2:\d+ +established`)

// After an outage of the private link, hosts return to it by themselves. Clear text never takes the public one if there is a password:
//
//	c1 ── host1 ══ eth0, private ══ host2 ── c2
//	        └───── eth1, public ─────┘
func TestReturnToBetterLink(t *testing.T) {
	area.In(t, area.Long, area.Kernel)
	t.Parallel()
	type network struct {
		flags         []string
		shows, outage string // in status connections, before and during the outage
	}
	trusting := []string{"--password", "word", "--trusted-subnets", "10.99.0.0/24"}
	cases := map[string]network{
		"trusted":     {trusting, "established unencrypted fastdp", "established encrypted"},
		"no password": {nil, "established fastdp", "established fastdp"},
	}
	if area.Selected(area.Kernel) {
		cases = map[string]network{
			"IPsec":     {[]string{"--password", "word"}, "shield=ipsec", "shield=ipsec"},
			"WireGuard": {[]string{"--password", "word", "--fastdp-encryption", "wireguard"}, "shield=wireguard", "shield=wireguard"},
		}
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const secret = "MARKER-for-the-private-link"
			l := newLab(t, lab.Config{Hosts: 2})
			one := l.Hosts[0]
			two := l.Hosts[1]
			must(t, lab.Veth(one.NS, "eth1", two.NS, "eth1", 1500))
			for _, h := range l.Hosts {
				must(t, h.AddAddr("eth1", lab.WANAddress(h.Index)+"/24"), h.Up("eth1"))
			}
			launch(t, one, c.flags...)
			launch(t, two, append(slices.Clone(c.flags), one.IP)...)
			p := joinPair(t, l)
			echo, err := p.c2.EchoUDP("10.2.1.2:7")
			must(t, err)
			defer echo.Close()
			public, err := one.Sniff("eth1", secret)
			must(t, err)
			defer public.Stop()
			payload := bytes.Repeat([]byte(secret), 40)
			private := func() error {
				const echoes = 20
				before := bytesOn(t, one, "eth1")
				for range echoes {
					if err := p.c1.AskUDP("10.2.1.2:7", payload, 2*time.Second); err != nil {
						return err
					}
				}
				if n := bytesOn(t, one, "eth1") - before; n > echoes*len(payload)/2 {
					return fmt.Errorf("%d bytes on the public link", n)
				}
				for _, h := range l.Hosts {
					if text := run(t, h, "status", "connections"); !strings.Contains(text, c.shows) {
						return fmt.Errorf("host%d shows %s", h.Index, text)
					}
				}
				return nil
			}
			eventually(t, settle, private)

			must(t, one.Cut(true))
			eventually(t, settle, func() error {
				text := run(t, one, "status", "connections")
				if !onPublicLink.MatchString(text) {
					return fmt.Errorf("host1 shows %s", text)
				}
				return nil
			})
			shows(t, one, settle, c.outage)
			eventually(t, settle, func() error { return p.c1.AskUDP("10.2.1.2:7", payload, time.Second) })

			must(t, one.Cut(false))
			began := time.Now()
			// During the move, user space takes the private link, and the status may show the earlier kernel path for a second.
			eventually(t, settle, func() error { return lab.Steadily(2*time.Second, private) })
			t.Logf("back after %v", time.Since(began).Round(time.Second))
			must(t, lab.Steadily(3*time.Second, private))
			if seen := public.Seen(); c.flags != nil && seen.Marked > 0 {
				t.Errorf("%d frames in clear on the public link", seen.Marked)
			}
		})
	}
}

// bytesOn returns how much has passed an interface, in both directions.
func bytesOn(t *testing.T, h *lab.Host, dev string) (n int) {
	t.Helper()
	must(t, h.WithLink(dev, func(_ *netlink.Handle, l netlink.Link) error {
		n = int(l.Attrs().Statistics.RxBytes + l.Attrs().Statistics.TxBytes)
		return nil
	}))
	return n
}

// A host announces no bridge of its containers, whatever the name. A peer tries an announced address that never answers only a few times:
//
//	172.30.0.1 shop ── host1 ══ host2 ── default route
//	172.31.0.1 br-lan ──┘
func TestFewProbesByDefaultRoute(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 3})
	one := l.Hosts[0]
	two := l.Hosts[1]
	router := l.Hosts[2]
	must(t, lab.Bridge(one.NS, "shop", 1500), one.AddAddr("shop", "172.30.0.1/24"))
	must(t, lab.Bridge(one.NS, "br-lan", 1500), one.AddAddr("br-lan", "172.31.0.1/24"))
	system(t, one.NS, "ip", "route", "add", "default", "dev", "br-lan", "metric", "9000")
	system(t, two.NS, "ip", "route", "replace", "default", "via", router.IP)
	tap, err := router.OpenTap("eth0")
	must(t, err)
	defer tap.Close()
	var engine, lan atomic.Int64
	go func() {
		for {
			frame, err := tap.Next(time.Time{})
			if err != nil {
				return
			}
			if len(frame) < 34 || binary.BigEndian.Uint16(frame[12:]) != unix.ETH_P_IP {
				continue
			}
			switch netip.AddrFrom4([4]byte(frame[30:])).String() {
			case "172.30.0.1":
				engine.Add(1)
			case "172.31.0.1":
				lan.Add(1)
			}
		}
	}()
	launch(t, one)
	launch(t, two, one.IP)
	shows(t, two, settle, "established", "direct")
	eventually(t, soon, func() error {
		if lan.Load() == 0 {
			return errors.New("no probe for br-lan")
		}
		return nil
	})
	first := lan.Load()
	must(t, lab.Steadily(5*time.Second, func() error {
		if engine.Load() > 0 || lan.Load() > first+3 {
			return fmt.Errorf("%d packets to the engine's bridge, and %d after the first %d to br-lan", engine.Load(), lan.Load()-first, first)
		}
		return nil
	}))
}
