package netnstests

import (
	"errors"
	"io/fs"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// Packets that only cross the host's bridge bypass connection tracking, even though Docker enables bridge-nf-call-iptables. They are
// tracked once the host is exposed and may route them, unless it has a flow cache.
func TestBridgedPacketsAreNotTracked(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 2})
	one := l.Hosts[0]
	if err := one.Sysctl("net/bridge/bridge-nf-call-iptables", "1"); errors.Is(err, fs.ErrNotExist) {
		skip.Because(t, "this kernel has no br_netfilter")
	}
	system(t, one.NS, "nft", "add table ip others; add chain ip others c { type nat hook postrouting priority 100; }; add rule ip others c oifname nowhere masquerade") // NAT enables tracking
	c1 := container(t, one, "10.2.1.1/24")
	container(t, l.Hosts[1], "10.2.1.2/24")
	tracked := func() (n int) {
		must(t, one.Do(func() error {
			flows, err := netlink.ConntrackTableList(netlink.ConntrackTable, netlink.FAMILY_V4) // many kernels lack /proc/net/nf_conntrack
			for _, f := range flows {
				if f.Forward.SrcIP.String() == "10.2.1.1" && f.Forward.DstIP.String() == "10.2.1.2" {
					n++
				}
			}
			return err
		}))
		return n
	}
	eventually(t, comeBack, func() error { // wait until the daemon has noticed that connections are tracked
		if rules := system(t, one.NS, "nft", "list", "ruleset"); !strings.Contains(rules, "notrack") {
			return errors.New("the host has no rule for it")
		}
		return nil
	})
	before := tracked()
	reaches(t, c1.NS, "10.2.1.2")
	if n := tracked(); n > before {
		t.Errorf("%d connections are tracked", n)
	}
	run(t, one, "expose", "10.2.1.9/24")
	reaches(t, c1.NS, "10.2.1.2")
	if n := tracked(); n == 0 {
		t.Error("none is tracked where the host is exposed")
	}
}
