package ipam

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"weave.example/weave/peer"
)

func TestImport(t *testing.T) {
	subnet := netip.MustParsePrefix("10.32.0.0/24")
	a, b, c := peer.Name{5: 1}, peer.Name{5: 2}, peer.Name{5: 3}
	part := func(start byte, owner peer.Name, version uint32) Imported {
		return Imported{Start: netip.AddrFrom4([4]byte{10, 32, 0, start}), Owner: owner, Version: version}
	}
	imported := func(name peer.Name, parts ...Imported) *Core {
		return New(Config{Name: name, Range: subnet, Rand: rand.NewPCG(1, 2), Init: Init{Import: parts}})
	}
	owns := func(core *Core, first, last uint32) {
		t.Helper()
		base := toUint(subnet.Addr())
		if err := core.Check(); err != nil || !slices.Equal(core.space.own, []span{{base + first, base + last}}) {
			t.Fatalf("%s owns %v, want .%d to .%d (%v)", core.cfg.Name, core.space.own, first, last, err)
		}
	}

	early := imported(a, part(0, a, 3), part(2, b, 0), part(64, b, 0))
	owns(early, 0, 1)
	for i, want := range []int{1, 0} { // the second request waits, because b still runs the other allocator
		if fx := early.Step(time.Unix(1, 0), Allocate{ID: ReqID(i + 1), Anonymous: true, Subnet: subnet}); len(fx.Replies) != want {
			t.Fatalf("request %d: replies %+v", i+1, fx.Replies)
		}
	}

	// b has given space to c before it follows. What a has imported about b must not bring that back.
	late := imported(b, part(0, a, 9), part(2, c, 1), part(64, b, 1), part(96, b, 0), part(128, c, 0))
	late.mergeRing(a, early.ring.Snapshot())
	early.mergeRing(b, late.ring.Snapshot())
	owns(early, 0, 1)
	owns(late, 64, 127)
	if early.ring.sum != late.ring.sum {
		t.Error("the rings differ")
	}

	// b returns to the other allocator, gives more away there, and imports again.
	late.importRing([]Imported{part(0, a, 9), part(2, c, 1), part(64, c, 2), part(96, b, 1), part(112, c, 0), part(128, c, 0)})
	late.mergeRing(a, early.ring.Snapshot())
	owns(late, 96, 111)

	// It lends an address, returns, and gives away what is behind that.
	lent := toUint(subnet.Addr()) + 100
	late.give(Member{a, 1}, []span{{lent, lent}})
	late.importRing([]Imported{part(0, a, 9), part(2, c, 1), part(64, c, 2), part(96, b, 2), part(101, c, 0), part(112, c, 0), part(128, c, 0)})
	owns(late, 96, 99)
}
