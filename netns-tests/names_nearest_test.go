package netnstests

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// lookupGives waits until `weave dns-lookup` prints these addresses, in any order.
func lookupGives(t *testing.T, weave func(...string) lab.Result, name string, want ...string) {
	t.Helper()
	eventually(t, soon, func() error {
		r := weave("dns-lookup", name)
		if r.RC != 0 || !slices.Equal(slices.Sorted(slices.Values(strings.Fields(r.Stdout))), want) {
			return fmt.Errorf("%s: %v, want %v", name, r, want)
		}
		return nil
	})
}

// Each host finds its own replica, and one without finds all:
//
//	web 10.2.1.1 ── host1 ═══ host2 ── web 10.2.1.2
//	                  ╚══════ host3 ── db  10.2.1.3
func TestNearestReplica(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 3})
	c1 := named(t, l.Hosts[0], "10.2.1.1/24", "--name", "web")
	c2 := named(t, l.Hosts[1], "10.2.1.2/24", "--name", "web")
	c3 := named(t, l.Hosts[2], "10.2.1.3/24", "--name", "db")
	finds := func(c *lab.Container, want ...string) {
		t.Helper()
		for _, name := range []string{"nearest.web", "nearest.web.weave.local"} {
			resolves(t, c, name+".", want...)
			lookupGives(t, c.Host.Weave, name, want...)
		}
		lookupGives(t, c.Host.Weave, "nearest.web.weave", want...)
	}
	for _, c := range []*lab.Container{c1, c2, c3} {
		resolves(t, c, "web.", "10.2.1.1", "10.2.1.2")
	}
	finds(c1, "10.2.1.1")
	finds(c2, "10.2.1.2")
	finds(c3, "10.2.1.1", "10.2.1.2")

	run(t, c3.Host, "dns-add", "192.0.2.7", "-h", "web.weave.local")
	finds(c3, "10.2.1.1", "10.2.1.2", "192.0.2.7")

	run(t, c3.Host, "dns-add", c3.Name, "-h", "nearest.web.weave.local")
	resolves(t, c1, "nearest.web.weave.local.", "10.2.1.3")
	lookupGives(t, c1.Host.Weave, "nearest.web.weave.local", "10.2.1.3")
}

// A daemon of a user answers its host's programs itself.
func TestNearestReplicaOfUsers(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	asRootAndUser(t, 2, func(t *testing.T, o operator, l *lab.Lab) {
		other := l.Hosts[1]
		launch(t, other)
		o.does("weave launch " + other.IP)
		named(t, other, "10.32.9.2/12", "--name", "web")
		weave := func(args ...string) lab.Result { return o.try("weave " + strings.Join(args, " ")) }
		lookupGives(t, weave, "nearest.web", "10.32.9.2")
		o.idle("weave run --name web --")
		var own string
		eventually(t, soon, func() error {
			all := strings.Fields(weave("dns-lookup", "web").Stdout)
			if len(all) != 2 {
				return fmt.Errorf("web has the addresses %v", all)
			}
			own = all[1-slices.Index(all, "10.32.9.2")]
			return nil
		})
		lookupGives(t, weave, "nearest.web", own)
		o.does("weave expose")
		o.does("weave ping -c 1 nearest.web | grep -F " + own)
	})
}
