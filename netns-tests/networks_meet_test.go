package netnstests

import (
	"fmt"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Two hosts start alone and are connected later. They merge their address rings, and report the address that both had allocated.
//
//	a ── host1     host2 ── b     then host1 ═══ host2
func TestNetworksThatMeetBecomeOne(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	h1, h2 := l.Hosts[0], l.Hosts[1]
	launch(t, h1, "--ipalloc-range", "10.32.0.0/16")
	launch(t, h2, "--ipalloc-range", "10.32.0.0/16")
	a, ipA := attached(t, h1)
	b, ipB := attached(t, h2)
	if ipA != "10.32.0.1" || ipB != ipA {
		t.Fatalf("alone the hosts gave out %s and %s", ipA, ipB)
	}
	run(t, h2, "connect", h1.IP)
	waitMesh(t, h1, h2)
	c, ipC := attached(t, h1)
	d, ipD := attached(t, h2)
	if ipC == ipD || ipC == ipA || ipD == ipA {
		t.Errorf("after they met they gave out %s and %s", ipC, ipD)
	}
	pings(t, c, ipD, soon)
	pings(t, d, ipC, soon)
	for _, h := range l.Hosts {
		for _, verb := range []string{"status", "ps"} {
			eventually(t, settle, func() error {
				r := h.Weave(verb) // ps warns on standard error, because scripts parse its list
				out := r.Stdout
				if verb == "ps" {
					out = r.Stderr
				}
				if r.RC != 0 || !strings.Contains(out, ": 10.32.0.1 is used by ") || !strings.Contains(out, a.Name) || !strings.Contains(out, b.Name) {
					return fmt.Errorf("%s on host%d does not name the address that is used twice:\n%s", verb, h.Index, out)
				}
				return nil
			})
		}
	}
	if out := run(t, h1, "ipam", "check", "--repair"); !strings.Contains(out, "gets another address instead of 10.32.0.1") || !strings.Contains(out, "No disagreement.") {
		t.Errorf("the repair says:\n%s", out)
	}
	pings(t, a, ipD, soon)
	pings(t, b, ipA, soon)
	checkShares(t, l.Hosts)
}
