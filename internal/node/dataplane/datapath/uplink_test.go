package datapath

import (
	"net/netip"
	"testing"
	"time"
)

// wireOf simulates a link and its queue in the kernel.
type wireOf struct {
	rate   float64 // bytes a second
	queued float64
	idle   time.Duration
}

func (w *wireOf) pass(d time.Duration) {
	w.queued -= w.rate * d.Seconds()
	if w.queued < 0 {
		w.idle += time.Duration(-w.queued / w.rate * float64(time.Second))
		w.queued = 0
	}
}

// A standing queue is detected at any link speed. A transient one, as on a machine that is slower than its link, is not.
func TestUplinkNoticesAStandingQueue(t *testing.T) {
	for _, c := range []struct {
		name   string
		rate   float64
		least  float64 // the queue's length in time
		notice bool
	}{
		{"10 Mbit/s", 1.25e6, 0.05, true},
		{"1 Gbit/s", 125e6, 0.005, true},
		{"10 Gbit/s", 1.25e9, 0.005, true},
		{"hardly a queue", 125e6, 0.0005, false},
		{"none", 1.25e9, 0, false},
	} {
		var u uplink
		const turn = 100 * time.Microsecond
		seen := 0.0
		for now := turn; now < 2*time.Second && seen == 0; now += turn {
			if u.due(int(c.rate*turn.Seconds())) && now-u.looked >= lookEvery {
				seen = u.look(now, int(c.rate*c.least))
			}
		}
		if (seen > 0) != c.notice {
			t.Errorf("%s: a rate of %.0f was found", c.name, seen)
		}
		if c.notice && (seen < c.rate/2 || seen > 2*c.rate) {
			t.Errorf("%s: %.0f bytes a second leave, found %.0f", c.name, c.rate, seen)
		}
	}
}

// The budget keeps the link busy and the queue short, even if the worker sometimes wakes late.
func TestBudgetKeepsTheLinkBusy(t *testing.T) {
	for _, rate := range []float64{1.25e6, 25e6, 125e6, 1.25e9} {
		w := wireOf{rate: rate}
		b := budget{bytes: leastBudget}
		var now, waits time.Duration
		turns := 0
		for ; now < 3*time.Second; turns++ {
			if room := b.room(now, int(w.queued)); room > 0 {
				w.queued += float64(room)
			}
			b.waited = true
			waits += time.Duration(w.queued / rate * float64(time.Second))
			d := paceEvery + 50*time.Microsecond
			if turns%100 == 0 {
				d *= 4
			}
			w.pass(d)
			now += d
		}
		if busy := 1 - w.idle.Seconds()/now.Seconds(); busy < 0.93 {
			t.Errorf("%.0f bytes a second: the link is busy for %.2f of the time", rate, busy)
		}
		if mean, most := waits/time.Duration(turns), max(3*time.Millisecond, time.Duration(2*leastBudget/rate*float64(time.Second))); mean > most {
			t.Errorf("%.0f bytes a second: %v stand in the kernel, want %v at most", rate, mean, most)
		}
	}
}

// The kernel reports one queue length for all links, so a second link ends the holdback.
func TestHoldbackIsForOneLink(t *testing.T) {
	a, b, unknown := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1"), netip.MustParseAddr("192.0.2.3")
	h := holdback{links: map[netip.Addr]int{a: 2, b: 2, unknown: 0}}
	if !h.leaves(a) || !h.leaves(b) {
		t.Error("two families over one card are two links")
	}
	h.links[b] = 3
	if h.leaves(b) || h.leaves(unknown) {
		t.Error("other links are taken for the first one")
	}
}
