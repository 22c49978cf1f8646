package attach

import (
	"fmt"
	"net/netip"
	"slices"

	"go4.org/netipx"

	"weave.example/weave/runtime"
)

// A Zone is a subnet that weave has a use for.
type Zone struct {
	Subnet  netip.Prefix
	Name    string // such as "the network shop"
	Segment uint16 // in which an entry may cover a part of it
	Closed  bool   // no entry may cover any of it
}

// linkLocal is a zone of every segment.
var linkLocal = netip.MustParsePrefix("fe80::/64")

// usable returns what a port in a segment may use of an entry, whatever the members have. If that is nothing, it says why.
func usable(entry netip.Prefix, segment uint16, zones []Zone) (left []netip.Prefix, why string) {
	left = without([]netip.Prefix{entry}, runtime.NoSources...)
	for _, z := range append(slices.Clip(zones), Zone{Subnet: linkLocal, Name: "the link-local addresses", Segment: segment}) {
		switch {
		case !entry.Overlaps(z.Subnet):
			continue
		case z.Closed:
			why = fmt.Sprintf("it belongs to %s; choose another", z.Name)
		case runtime.Covers(entry, z.Subnet):
			why = fmt.Sprintf("it is all of %s, whose members it could pose as; list a part that no member has", z.Name)
		case z.Segment != segment:
			why = fmt.Sprintf("it belongs to %s, which the container is not in; connect it, or choose another", z.Name)
		default:
			continue
		}
		left = without(left, z.Subnet)
	}
	if len(left) > 0 {
		return left, ""
	}
	return nil, why
}

// reserves reports whether an entry keeps its addresses from others. A subnet beyond the zones does not: it leads through a router, and may
// have members with addresses of their user's choice.
func reserves(entry netip.Prefix, zones []Zone) bool {
	within := func(z Zone) bool { return runtime.Covers(z.Subnet, entry) }
	covered := func(z Zone) bool { return runtime.Covers(entry, z.Subnet) }
	return entry.IsSingleIP() || slices.ContainsFunc(zones, within) && !slices.ContainsFunc(zones, covered)
}

// without returns the subnets that are left of a list without the holes. It does not change the list.
func without(list []netip.Prefix, holes ...netip.Prefix) (left []netip.Prefix) {
	for _, p := range list {
		if !slices.ContainsFunc(holes, p.Overlaps) {
			left = append(left, p)
			continue
		}
		var rest netipx.IPSetBuilder // one for each subnet, because a set merges neighbours
		rest.AddPrefix(p)
		for _, hole := range holes {
			rest.RemovePrefix(hole)
		}
		set, _ := rest.IPSet() // it only reports invalid prefixes, which it ignores
		left = append(left, set.Prefixes()...)
	}
	return left
}

// common returns the addresses that are in both lists.
func common(a, b []netip.Prefix) []netip.Prefix { return tidy(without(a, without(a, b...)...)) }

// tidy returns a list sorted, and without the subnets that are part of another.
func tidy(list []netip.Prefix) (out []netip.Prefix) {
	for _, p := range slices.SortedFunc(slices.Values(list), netip.Prefix.Compare) {
		if len(out) == 0 || !runtime.Covers(out[len(out)-1], p) {
			out = append(out, p)
		}
	}
	return out
}

func contains(list []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(list, func(p netip.Prefix) bool { return p.Contains(a) })
}

func single(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }

// written returns an entry as users write it.
func written(entry netip.Prefix) string {
	if entry.IsSingleIP() {
		return entry.Addr().String()
	}
	return entry.String()
}
