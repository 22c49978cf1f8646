package runtime

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"testing"

	"pgregory.net/rapid"
)

// A share decides by the same rule as the whole policy, for members that appear and for addresses that are no members.
func TestShareDecidesAlike(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := drawPolicy(t)
		p.Claimed = rapid.IntRange(0, len(p.Rules)).Draw(t, "claimed")
		here := rapid.SliceOfN(rapid.Map(rapid.IntRange(0, 45), planAddr), 1, 12).Draw(t, "here")
		kept := rapid.IntRange(0, len(p.Rules)).Draw(t, "kept")
		share := p.Share(func(a netip.Addr) bool { return slices.Contains(here, a) }, func(rule int) bool { return rule == kept })
		decides := func(p *Policy, l look) string {
			if rule := (&walker{policy: p, look: l}).first(); rule >= 0 {
				return p.Rules[rule].Text
			}
			return "default"
		}
		for range 20 {
			like := rapid.SampledFrom(p.Rules).Draw(t, "like")
			l := look{from: rapid.SampledFrom(here).Draw(t, "from"), to: rapid.SampledFrom(append(here, planAddr(99))).Draw(t, "to")}
			l.proto = append(like.Protos, 6)[0]
			l.port = append(like.Ports, PortRange{80, 80})[0].First
			want := decides(p, l)
			if got := decides(share, l); got != want {
				t.Fatalf("%v: %s decides, want %s", l, got, want)
			}
		}
	})
}

func TestChangesTo(t *testing.T) {
	policy := func(allow bool, members ...netip.Addr) *Policy {
		return &Policy{Sides: []Side{{Dynamic: true}}, Rules: []PolicyRule{{Allow: allow}}, Members: [][]netip.Addr{members}}
	}
	was := policy(true, planAddr(1), planAddr(2))
	want := []PolicyChange{{0, planAddr(3), true}, {0, planAddr(1), false}}
	if list, ok := was.ChangesTo(policy(true, planAddr(3), planAddr(2))); !ok || !slices.Equal(list, want) {
		t.Errorf("the changes are %v, %v; want %v", list, ok, want)
	}
	if _, ok := was.ChangesTo(policy(false, planAddr(1), planAddr(2))); ok {
		t.Error("another rule counts as a change of members")
	}
}

// The census agrees with a search of all endpoints, and reports each segment in which its answers have changed.
func TestCensus(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var c Census
		all := map[string]Presence{}
		answers := func(number uint16) (list []bool) {
			for i := range 4 {
				list = append(list, c.Routed(number) || c.Has(number, planAddr(i)))
			}
			return list
		}
		for range 20 {
			before := [][]bool{1: answers(1), 2: answers(2)}
			id := strconv.Itoa(rapid.IntRange(0, 3).Draw(t, "id"))
			all[id] = Presence{
				Addrs:    rapid.SliceOfN(rapid.Map(rapid.IntRange(0, 2), planAddr), 0, 2).Draw(t, "addresses"),
				Segments: rapid.SliceOfN(rapid.Uint16Range(0, 2), 0, 3).Draw(t, "segments"),
				Routes:   rapid.IntRange(0, 3).Draw(t, "routes") == 3,
			}
			changed := c.Put(id, all[id])
			for _, number := range []uint16{1, 2} {
				for i, got := range answers(number) {
					brings := func(p Presence) bool {
						inside := slices.Contains(p.Segments, number) && (p.Routes || slices.Contains(p.Addrs, planAddr(i)))
						return len(p.Addrs) > 0 && (inside || len(p.Segments) == 0)
					}
					if want := slices.ContainsFunc(slices.Collect(maps.Values(all)), brings); got != want {
						t.Fatalf("%v appears in %d: %v, want %v", planAddr(i), number, got, want)
					}
					if got != before[number][i] && !slices.Contains(changed, number) && !slices.Contains(changed, 0) {
						t.Fatalf("the change in %d is not among %v", number, changed)
					}
				}
			}
		}
	})
}
