package policies

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// end is one side of the connection in `weave policy test`.
type end struct {
	addr   netip.Addr
	holder endKey       // zero if no known endpoint has the address
	link   *policy.Link // nil if unknown
}

// ends returns one end for each address of an endpoint.
func (l *Loop) ends(k endKey) []end {
	e := l.known[k]
	var out []end
	for i, a := range e.Addrs {
		one := end{addr: a, holder: k}
		switch {
		case i < len(e.Links):
			one.link = &e.Links[i]
		case k.id == l.HostOwnerID: // hosts are in segment 0; a zero prefix length matches every subnet
			one.link = &policy.Link{}
		}
		out = append(out, one)
	}
	return out
}

// find resolves an address, a name or an ID to the ends of one endpoint, or of one address.
func (l *Loop) find(text string) ([]end, error) {
	found := l.matches(text)
	switch len(found) {
	case 0:
		return nil, api.Invalid(fmt.Sprintf("there is no container %q on this network: give its name or an address", text))
	case 1:
		return found[0], nil
	}
	var addresses []string
	for _, ends := range found {
		if len(ends) > 0 {
			addresses = append(addresses, ends[0].addr.String())
		}
	}
	slices.Sort(addresses)
	return nil, api.Invalid(fmt.Sprintf("%d containers are called %q; give a container's own name, NAME@HOST or an address: %s", len(found), text, api.Some(addresses)))
}

// matches returns the ends of each endpoint that an address, a name or an ID stands for. Each may be followed by @HOST.
func (l *Loop) matches(text string) (found [][]end) {
	name, keys := text, slices.Collect(maps.Keys(l.known))
	literal := func(k endKey) bool { return slices.Contains(l.known[k].Names, text) } // a namespace may have @ in its name
	short, there := api.AtHost(text, keys, func(k endKey) (string, string) { return k.origin.String(), l.nicknames[k.origin] })
	if there != nil && !slices.ContainsFunc(keys, literal) {
		name, keys = short, there
	}
	if a, err := netip.ParseAddr(name); err == nil {
		ends := l.findAddress(a.Unmap().WithZone(""))
		if ends = slices.DeleteFunc(ends, func(e end) bool { return name != text && !slices.Contains(keys, e.holder) }); len(ends) > 0 {
			return [][]end{ends}
		}
	}
	chosen, _ := api.Choose(name, api.MinIDPrefix, keys, func(k endKey) api.Candidate {
		return api.Candidate{ID: k.id, Names: l.known[k].Names}
	})
	for _, k := range chosen {
		found = append(found, l.ends(k))
	}
	return found
}

// addressesIn returns the addresses in some segments of all endpoints that text stands for.
func (l *Loop) addressesIn(segments []uint16, text string) (addrs []netip.Addr) {
	for _, e := range slices.Concat(l.matches(text)...) {
		if e.link == nil || slices.Contains(segments, e.link.Segment) {
			addrs = append(addrs, e.addr)
		}
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	return addrs
}

// findAddress returns the ends with an address. There may be one in each segment.
func (l *Loop) findAddress(a netip.Addr) []end {
	var out []end
	for k, e := range l.known {
		if i := slices.Index(e.Addrs, a); i >= 0 {
			out = append(out, l.ends(k)[i])
		}
	}
	if len(out) == 0 {
		return []end{{addr: a}}
	}
	return out
}

// distance says how two ends are connected, regardless of the policy.
type distance int

const (
	direct distance = iota // same subnet, or unknown
	routed                 // different subnets of one segment
	apart                  // different segments
)

func distanceOf(a, b end) distance {
	switch {
	case a.link == nil || b.link == nil:
	case a.link.Segment != b.link.Segment:
		return apart
	case !netip.PrefixFrom(a.addr, int(a.link.Bits)).Contains(b.addr) || !netip.PrefixFrom(b.addr, int(b.link.Bits)).Contains(a.addr):
		return routed
	}
	return direct
}

// pair returns the two ends that a test is about, and the least distance between any two ends. It takes the first ends of one family,
// preferably IPv4, because scripts rely on that choice. If those are apart, it takes the closest ones.
func pair(from, to []end) (a, b end, least distance, ok bool) {
	var all [][2]end
	for _, x := range from {
		for _, y := range to {
			if x.addr.Is4() == y.addr.Is4() {
				all = append(all, [2]end{x, y})
			}
		}
	}
	if len(all) == 0 {
		return a, b, apart, false
	}
	slices.SortStableFunc(all, func(p, q [2]end) int { return cmp.Compare(p[0].addr.BitLen(), q[0].addr.BitLen()) })
	closest := slices.MinFunc(all, func(p, q [2]end) int { return cmp.Compare(distanceOf(p[0], p[1]), distanceOf(q[0], q[1])) })
	chosen := all[0]
	if distanceOf(chosen[0], chosen[1]) == apart {
		chosen = closest
	}
	return chosen[0], chosen[1], distanceOf(closest[0], closest[1]), true
}

// describe converts an end for the API.
func (l *Loop) describe(e end) api.PolicyEnd {
	out := api.PolicyEnd{Address: e.addr.String()}
	if known, ok := l.known[e.holder]; ok {
		if out.Name = e.holder.id; !e.holder.origin.IsZero() {
			out.Peer, out.Origin = l.peerName(e.holder.origin), e.holder.origin.String()
		}
		if out.Unknown = known.Labels[filter.UnknownLabel] != ""; len(known.Names) > 0 {
			out.Name = known.Names[0]
		}
	}
	return out
}
