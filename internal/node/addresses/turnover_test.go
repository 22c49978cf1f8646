package addresses

import (
	"context"
	"fmt"
	"net/netip"
	"runtime"
	"slices"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
)

const defaultRange = "10.32.0.0/12"

var created = netip.MustParsePrefix("172.18.0.0/24")

func TestTenThousandHostsPass(t *testing.T) {
	area.In(t, area.Long)
	w := newWorld(t, 1, defaultRange, 2)
	if refused := w.turnover(10000); refused > 0 {
		t.Errorf("%d containers of ephemeral hosts got no address", refused)
	}
}

// The vanished hosts would hold more addresses than a /24 has.
func TestVanishedHostsLeaveAReserve(t *testing.T) {
	area.In(t, area.Long)
	for _, span := range []string{defaultRange, "10.32.0.0/24"} {
		w := newWorld(t, 1, span, 2)
		w.timeout = 10 * time.Minute
		if w.turnover(540) == 0 {
			t.Errorf("%s: the subnet never filled up", span)
		}
	}
}

func TestHostsPassInASmallRange(t *testing.T) {
	if refused := newWorld(t, 1, "10.32.0.0/24", 2).turnover(300); refused > 0 {
		t.Errorf("%d containers of ephemeral hosts got no address", refused)
	}
}

// turnover lets ephemeral hosts pass, about four at a time, while the servers replace their own containers. It returns the number of
// addresses that ephemeral hosts did not get.
func (w *world) turnover(count int) (refused int) {
	servers := slices.Clone(w.hosts)
	both := []netip.Prefix{w.span, created}
	work := func(i int) {
		h := servers[i%2]
		if err := h.start(both[i/2%2], netip.Addr{}); err != nil {
			w.fail("%s starts no container after %d hosts: %v", h.nick, i, err)
		}
		if len(h.containers) > 10 {
			h.stop(h.containers[0])
		}
	}
	measure := func() (saved, heap int) {
		w.run(w.timeout * 2)
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return servers[0].saved() + servers[1].saved(), int(m.HeapAlloc)
	}
	for i := range 20 {
		work(i)
	}
	savedBefore, heapBefore := measure()
	for i := range count {
		h := w.add(ephemeral)
		life := takeTimeout - time.Second
		if i%100 < 10 && i%2 == 0 { // several in a row vanish as they connect
			life = w.upTo(20 * time.Millisecond)
		}
		w.spawn(life, func(ctx context.Context) {
			for _, subnet := range both {
				if h.take(ctx, subnet, netip.Addr{}) != nil && life > time.Second {
					refused++
				}
			}
		})
		w.after(life+time.Millisecond, func() {
			if i%2 == 1 {
				h.leave()
				return
			}
			h.mute = true
			h.crash()
			w.after(max(10*time.Second-3*life, 0), h.vanish)
		})
		w.run(w.upTo(30 * time.Millisecond))
		work(i)
		w.run(800 * time.Millisecond)
	}
	saved, heap := measure()
	w.t.Logf("state: %d, then %d bytes; heap: %d, then %d bytes; %d refusals", savedBefore, saved, heapBefore, heap, refused)
	slack := 1 << 10
	if refused > 0 && w.span.Bits() == 24 { // the servers have passed single addresses to each other, which the ring records
		slack = 16 << 10
	}
	if saved > savedBefore+slack || heap > heapBefore+512<<10 { // maps keep their largest size
		w.fail("the state or the heap has grown")
	}
	return refused
}

func TestIdleHostsVanish(t *testing.T) {
	for count, want := range map[int]int{10: 210, 100: 56} {
		w := newWorld(t, 1, defaultRange, 2)
		for range count {
			h := w.add(lasting)
			w.await(h.restock(created))
			h.vanish()
		}
		got := w.hosts[0].fill(created)
		t.Logf("%d addresses are left after %d hosts", got, count)
		if got < want {
			t.Errorf("want at least %d", want)
		}
	}
}

// A host that is cut off can start half as many containers again as it has.
func TestStockGrowsAheadOfUse(t *testing.T) {
	for used, want := range map[int]int{0: pairStock, 40: 20} {
		w := newWorld(t, 1, defaultRange, 1)
		h := w.add(lasting)
		w.await(h.restock(created))
		for range used {
			asked := h.core.Counters().Asked
			if err := h.start(created, netip.Addr{}); err != nil || h.core.Counters().Asked > asked {
				t.Fatalf("a start depends on another host: %v", err)
			}
			w.await(h.restock(created))
		}
		w.hosts[0].vanish()
		w.run(time.Second)
		if got := h.fill(created); got < want || got > 2*want {
			t.Errorf("%d containers start beside %d, want about %d", got, used, want)
		}
	}
}

func TestManyNetworksFillUp(t *testing.T) {
	area.In(t, area.Long)
	all := []netip.Prefix{created, netip.MustParsePrefix("172.19.0.0/28")}
	for i := range 50 {
		all = append(all, netip.MustParsePrefix(fmt.Sprintf("172.20.%d.0/24", i)))
	}
	w := newWorld(t, 1, defaultRange, 1)
	for i := range 13 {
		h := w.add(lasting)
		w.await(h.restock(all...))
		h.side = i + 1 // saves the time of following each grant
	}
	w.heal()
	w.run(time.Minute)
	for i, want := range []int{254, 14} {
		got := 0
		for w.hosts[got%14].start(all[i], netip.Addr{}) == nil {
			got++
		}
		if got != want {
			t.Errorf("%s has %d addresses, want %d", all[i], got, want)
		}
	}
	t.Logf("the ring has %d entries", len(w.hosts[0].view.Segments))
}

func TestRingStaysSmall(t *testing.T) {
	w := newWorld(t, 1, defaultRange, 2)
	for range 100 {
		h := w.add(lasting)
		w.await(h.restock(created))
		for _, subnet := range []netip.Prefix{w.span, created} {
			if err := h.start(subnet, netip.Addr{}); err != nil {
				t.Fatal(err)
			}
		}
		w.await(h.leave())
	}
	h := w.hosts[0]
	t.Logf("%d entries, %d bytes", len(h.view.Segments), h.saved())
	if len(h.view.Segments) > 100 || h.saved() > 32<<10 {
		t.Error("the ring has grown")
	}
}
