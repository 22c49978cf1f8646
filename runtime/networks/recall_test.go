package networks

import (
	"strings"
	"testing"
	"time"
)

// A restarted host removes no network in which it recalls containers of an absent host. If others have replaced the network meanwhile,
// those containers do not bring it back.
func TestRecalledUses(t *testing.T) {
	w := newWorld(t, 3, 1)
	web := create(t, w, 1, Create{Network: Network{Name: "web"}})
	w.step(1, Use{ID: web.ID, Containers: 2})
	w.pass(time.Minute)
	memory := w.hosts[0].view.Recall(hostName(0))
	w.hosts[0].part = 1
	w.start(0)
	w.step(0, memory)
	w.meet()
	if got := w.step(0, Remove{ID: web.ID}).Fault; !strings.Contains(got, "still has containers: 2 on") {
		t.Fatalf("removal after the restart: got the fault %q", got)
	}

	w.step(1, Use{ID: web.ID})
	w.pass(time.Second)
	w.step(2, Remove{ID: web.ID})
	next := create(t, w, 2, Create{Network: Network{Name: "web"}})
	w.hosts[2].part = 1
	w.meet()
	w.pass(10 * time.Second)
	if got := w.hosts[0].view.Networks; len(got) != 1 || got[0].ID != next.ID || got[0].Segment != next.Segment || got[0].Fault != "" {
		t.Errorf("after the replacement: got %+v, want only %+v", got, next)
	}
}
