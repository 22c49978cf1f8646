package ipam

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	goruntime "runtime"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
)

func benchCore(r string) *Core {
	c := New(Config{Name: simName(0), Range: netip.MustParsePrefix(r), Rand: rand.NewPCG(1, 1)})
	c.Step(time.Unix(1e9, 0), Reachable{Electors: 1})
	c.Step(time.Unix(1e9, 0), Prime{ID: 1})
	return c
}

// BenchmarkAllocate allocates up to a million addresses in sequence, each to another container.
func BenchmarkAllocate(b *testing.B) {
	r := netip.MustParsePrefix("10.32.0.0/12")
	now := time.Unix(1e9, 0)
	c := benchCore(r.String())
	n := 0
	b.ReportAllocs()
	for b.Loop() {
		if n++; n == 1<<20-2 {
			b.StopTimer()
			c, n = benchCore(r.String()), 1
			b.StartTimer()
		}
		fx := c.Step(now, Allocate{ID: ReqID(n), OwnerID: fmt.Sprintf("c%09d", n), Subnet: r})
		if len(fx.Replies) != 1 || fx.Replies[0].Fault != "" {
			b.Fatalf("%+v", fx.Replies)
		}
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "allocations/s")
}

// heldMemory returns the memory of a core with a million addresses in use, each by another container.
func heldMemory(n int) uint64 {
	var before, after goruntime.MemStats
	goruntime.GC()
	goruntime.ReadMemStats(&before)
	c := benchCore("10.32.0.0/12")
	for i := range n { // like Allocate, but without effects
		a, _ := c.space.lowest(c.cfg.Range, nil)
		c.hold(Holding{OwnerID: fmt.Sprintf("c%09d", i), CIDR: netip.PrefixFrom(toAddr(a), 12)}, false)
		c.out.Effects = Effects{}
	}
	goruntime.GC()
	goruntime.ReadMemStats(&after)
	goruntime.KeepAlive(c)
	return after.HeapAlloc - before.HeapAlloc
}

// A million addresses must fit in 50 MB.
func TestMillionAddressesFit(t *testing.T) {
	area.In(t, area.Long)
	const n = 1000000
	got := heldMemory(n)
	t.Logf("%d addresses in use take %.1f MB", n, float64(got)/1e6)
	if got > 50e6 {
		t.Errorf("%d addresses take %.1f MB", n, float64(got)/1e6)
	}
}
