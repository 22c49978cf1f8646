package netnstests

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Under a policy, only the first new container of a stall waits for the stalled host. The policy holds for those that do not wait:
//
//	web … ── host1 ═══ host2 (stalled) ── db, cache
func TestPolicyAwaitsStalledHostOnce(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	const patience = time.Second // of a host that waits for a confirmation
	h := mesh(t, lab.Config{Hosts: 2}).Hosts
	onFast(t, h...)
	db := named(t, h[1], "10.2.1.1/24", "--name", "db")
	named(t, h[1], "10.2.1.2/24", "--name", "cache")
	named(t, h[0], "10.2.1.3/24", "--name", "web")
	imposes(t, h[0], "group web name web\ngroup db name db\ndeny web -> db\ndeny db -> web\ndefault allow\n")
	last := 3
	start := func() (*lab.Container, time.Duration) {
		last++
		c, err := h[0].NewContainer()
		must(t, err)
		began := time.Now()
		run(t, h[0], "attach", fmt.Sprintf("10.2.1.%d/24", last), "--name", "web", c.Name)
		return c, time.Since(began).Round(time.Millisecond)
	}
	for range 2 {
		resume, err := h[1].Stall()
		must(t, err)
		defer resume()
		web, first := start()
		if first < patience {
			t.Errorf("the first start of a stall took %v, so it did not wait for host2", first)
		}
		var later []time.Duration
		for range 5 {
			var took time.Duration
			web, took = start()
			later = append(later, took)
		}
		t.Logf("the first start took %v, and the next %v", first, later)
		if slices.Min(later) >= patience { // a busy machine may delay some
			t.Error("each start waited for host2")
		}
		pings(t, web, "10.2.1.2", settle)
		if _, err := web.Ping("10.2.1.1", 56, 300*time.Millisecond); err == nil {
			t.Error("web reaches db")
		}
		if _, err := db.Ping(fmt.Sprintf("10.2.1.%d", last), 56, 300*time.Millisecond); err == nil {
			t.Error("db reaches web")
		}
		resume()
		imposes(t, h[0], run(t, h[0], "policy", "show")+"\n# again\n") // host2 has answered when this returns
	}
}
