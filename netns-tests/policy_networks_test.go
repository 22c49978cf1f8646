package netnstests

import (
	"fmt"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// weave policy test knows which networks the containers of all hosts are in.
func TestPolicyTestOfNetworks(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 2})
	one, two := l.Hosts[0], l.Hosts[1]
	enter := func(h *lab.Host, network int, addr string) {
		c, err := h.NewContainer()
		must(t, err)
		plug(t, h.RunDir, "POST", c.Path(), network, addr)
	}
	enter(one, 5, "10.2.1.1/24")
	enter(two, 5, "10.2.1.2/24")
	enter(two, 6, "10.2.1.3/24")
	enter(two, 5, "10.2.2.4/24")
	both, _ := attached(t, two, "--name", "both")
	plug(t, two.RunDir, "POST", both.Path(), 5, "10.2.1.5/24")
	run(t, two, "expose", "10.2.1.9/24")
	says := func(to string, code int, end string) {
		t.Helper()
		eventually(t, soon, func() error {
			if r := one.Weave("policy", "test", "10.2.1.1", to, "80"); r.RC != code || !strings.HasSuffix(r.Stdout, end+"\n") {
				return fmt.Errorf("to %s: %v", to, r)
			}
			return nil
		})
	}
	const apart = "tcp/80 is denied: they are in networks that are apart, whatever a policy says; connect both to one network"
	says("10.2.1.3", 2, apart)
	says("10.2.1.9", 2, apart)
	says("10.2.2.4", 0, "they are in different subnets, and reach each other only if both have a route")
	for _, to := range []string{"10.2.1.2", "both", "192.0.2.1"} {
		says(to, 0, "tcp/80 is allowed: there is no policy")
	}
	good(t, one.Policy("allow * -> *\ndefault deny\n"))
	says("10.2.1.3", 2, apart)
}
