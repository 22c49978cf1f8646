package dns

import (
	"fmt"
	"net/netip"
	goruntime "runtime"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/peer"
)

func peersOf(n peer.Name, run uint64) map[peer.Name]uint64 { return map[peer.Name]uint64{n: run} }

func filled(n int) *Core {
	c := newCore(alice, 1)
	for i := range n {
		a := netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)})
		c.Step(start, Add{Records: []Record{{Name: fmt.Sprintf("host-%d.weave.local", i), OwnerID: fmt.Sprintf("%064x", i), Addr: a}}})
	}
	return c
}

// Measures an addition and a removal at their origin, including their messages, in catalogues of two sizes.
func BenchmarkChange(b *testing.B) {
	for _, n := range []int{1000, 100_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			c := filled(n)
			r := rec("changing.weave.local", "c", "10.255.0.1")
			b.ReportAllocs()
			for b.Loop() {
				c.Step(start, Add{Records: []Record{r}})
				c.Step(start, Remove{Name: r.Name, OwnerID: r.OwnerID, Addr: r.Addr})
			}
		})
	}
}

func BenchmarkResolve(b *testing.B) {
	x := filled(100_000).Index()
	name := []byte("host-4711.weave.local")
	b.ReportAllocs()
	for b.Loop() {
		x.Resolve(local, name, TypeA)
	}
}

// Adding a name for a shared holder and address costs about the same among 500 and 5,000 names. Work is measured in allocations, which do
// not depend on the machine's load: the upper-case letter makes each comparison of names allocate.
func TestAddCostIsFlat(t *testing.T) {
	c, n := newCore(alice, 1), 0
	add := func() {
		n++
		c.Step(start, Add{Records: []Record{rec(fmt.Sprintf("Outside-%d.weave.local", n), "weave:extern", "192.0.2.7")}})
	}
	few := testing.AllocsPerRun(500, add)
	for n < 5000 {
		add()
	}
	if many := testing.AllocsPerRun(100, add); many > 2*few {
		t.Errorf("a name takes %v allocations among %d, and %v among the first 500", many, n, few)
	}
}

// A hundred thousand names take less than a hundred megabytes.
func TestMemory(t *testing.T) {
	area.In(t, area.Long)
	var before, after goruntime.MemStats
	goruntime.GC()
	goruntime.ReadMemStats(&before)
	c := filled(100_000)
	goruntime.GC()
	goruntime.ReadMemStats(&after)
	used := (after.HeapAlloc - before.HeapAlloc) >> 20
	t.Logf("100,000 names: %d MB", used)
	if used > 100 || c.Index().Len() != 100_000 {
		t.Errorf("%d names take %d MB", c.Index().Len(), used)
	}
}
