package netnstests

import (
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// Relayed traffic does not wait for a timer when a daemon on its way restarts. The limit leaves room for a busy machine; bench measures
// the gap.
//
//	c1 ── host1 ═══ host2 ═══ host3 ── c3
func TestRestartsPauseRelayedTrafficBriefly(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	const limit = 4 * time.Second // a lost handshake is repeated after five
	l := newLab(t, lab.Config{Hosts: 3})
	line, err := l.Line(lab.LineConfig{Options: []string{"--password", "for a short pause"}})
	must(t, err)
	for _, c := range []struct {
		host  int
		crash bool
	}{{3, false}, {1, true}, {2, false}} {
		gap, err := line.Restart(c.host, c.crash, time.Second)
		must(t, err)
		t.Logf("%+v: %v", c, gap.Round(time.Millisecond))
		if gap > limit {
			t.Errorf("%+v: no replies for %v", c, gap)
		}
	}
}

// A user's container keeps its interface and its neighbours while the daemon is down, and when the next one takes it over.
func TestRootlessRestartKeepsNeighbours(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "ip")
	u := user(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
	a, _ := box(t, u, "10.2.1.1/24")
	box(t, u, "10.2.1.2/24")
	if a.RunInside("test", "-e", "/proc/sys/net/ipv4/conf/all/arp_evict_nocarrier").RC != 0 {
		skip.Because(t, "needs Linux 5.16")
	}
	reaches(t, a.NS, "10.2.1.2")
	for _, step := range []func() lab.Result{
		func() lab.Result { return u.Weave("stop") },
		func() lab.Result { return u.Launch("--resume") },
	} {
		r := step()
		userRun(t, r)
		if known := userRun(t, a.RunInside("ip", "neigh", "show", "10.2.1.2", "dev", "ethwe")); !strings.Contains(known, "lladdr") {
			t.Fatalf("the neighbour is %q after %v", known, r)
		}
	}
}
