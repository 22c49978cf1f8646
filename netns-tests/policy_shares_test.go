package netnstests

import (
	"fmt"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A separate network has only the rules that can match there. They hold for a container that comes later on another host, and for
// traffic through a router.
func TestPolicyInSeparateNetworks(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	hosts := mesh(t, lab.Config{Hosts: 2}).Hosts
	creator := meeting{dir: t.TempDir()}
	networks := []string{1: "front", 2: "back"}
	for _, h := range hosts {
		creator.create(t, h, networks[1], "10.9.1.0/24")
		creator.create(t, h, networks[2], "10.9.2.0/24")
	}
	start := func(h *lab.Host, name string, number int, in ...int) *lab.Container {
		t.Helper()
		c, err := h.NewContainer()
		must(t, err)
		for i, n := range in {
			request := endpointIn(name, c.Path(), networks[n], fmt.Sprintf("10.9.%d.%d", n, number))
			request["Interface"] = fmt.Sprint("eth", i)
			joins(t, h, request)
		}
		return c
	}
	route := func(c *lab.Container, to, via string) {
		t.Helper()
		good(t, c.Run(t.Context(), nil, "", "ip", "route", "replace", to, "via", via))
	}
	good(t, hosts[0].Policy("group guest name guest\ngroup db name db\ngroup app name app\ndeny guest -> db\ndeny guest -> app\ndefault allow\n"))
	db := start(hosts[0], "db", 10, 2)
	start(hosts[0], "app", 11, 1, 2)
	guest := start(hosts[1], "guest", 12, 1)
	other := start(hosts[1], "other", 13, 1)
	must(t, unreached(guest, "10.9.1.11"))
	pings(t, other, "10.9.1.11", settle)

	run(t, hosts[1], "stop")
	launch(t, hosts[1], "--resume", "--allow-spoof")
	router := start(hosts[1], "router", 20, 1, 2)
	must(t, router.Sysctl("net/ipv4/ip_forward", "1"))
	route(db, "10.9.1.0/24", "10.9.2.20")
	route(guest, "10.9.2.0/24", "10.9.1.20")
	route(other, "10.9.2.0/24", "10.9.1.20")
	pings(t, other, "10.9.2.10", settle)
	must(t, unreached(guest, "10.9.2.10"))
}
