package netnstests

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Addresses and routes that a container adds to its interface, as a DHCP client does, outlast all changes by root's and a user's daemon.
func TestOwnAddressesStay(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "ip")
	t.Run("root", func(t *testing.T) {
		t.Parallel()
		h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
		launch(t, h)
		c, err := h.NewContainer()
		must(t, err)
		ownAddressesStay(t, c.NS, c.PID, func(args ...string) { run(t, h, args...) }, func() { launch(t, h) })
	})
	t.Run("user", func(t *testing.T) {
		t.Parallel()
		u := user(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
		b, err := u.NewBox()
		must(t, err)
		ownAddressesStay(t, b.NS, b.PID, func(args ...string) { userRun(t, u.Weave(args...)) }, func() { userRun(t, u.Launch()) })
	})
}

func ownAddressesStay(t *testing.T, ns *lab.NS, pid int, weave func(...string), relaunch func()) {
	target := strconv.Itoa(pid)
	ip := func(line string) string { return system(t, ns, strings.Fields("ip "+line)...) }
	weave("attach", "--no-multicast-route", "10.2.1.1/24", target)
	own := []string{"10.2.1.100/24", "192.168.77.5/24", "fd00:77::5/64"}
	for _, a := range own {
		ip("address add " + a + " dev ethwe valid_lft 3600 preferred_lft 3600")
	}
	routes := []string{"192.168.78.0/24 via 192.168.77.1", "10.2.9.0/24 via 10.2.1.254", "224.0.0.0/4"}
	for _, r := range routes {
		ip("route add " + r + " dev ethwe")
	}
	has := func(after string, weaves ...string) {
		t.Helper()
		got := slices.Sorted(slices.Values(strings.Fields(ip("-brief address show ethwe scope global"))[2:]))
		if want := slices.Sorted(slices.Values(append(weaves, own...))); !slices.Equal(got, want) {
			t.Fatalf("after %s the addresses are %v, want %v", after, got, want)
		}
		if list := ip("address show ethwe"); strings.Count(list, "dynamic") != len(own) {
			t.Errorf("after %s a lease no longer expires:\n%s", after, list)
		}
		table := ip("route show dev ethwe")
		for _, r := range routes {
			if !strings.Contains(table, r) {
				t.Fatalf("after %s the route %s is gone:\n%s", after, r, table)
			}
		}
	}
	weave("stop")
	relaunch()
	has("a restart", "10.2.1.1/24")
	weave("attach", "--no-multicast-route", "10.2.2.1/24", target)
	has("attach", "10.2.1.1/24", "10.2.2.1/24")
	weave("detach", "10.2.1.1/24", target) // the first address of the lease's subnet
	has("detach", "10.2.2.1/24")
}
