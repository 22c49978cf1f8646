package policies

import (
	"cmp"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// end is one side of the connection in `weave policy test`.
type end struct {
	addr   netip.Addr
	holder members.Key  // zero if no known endpoint has the address
	link   *policy.Link // nil if unknown
}

// ends returns one end for each address of an endpoint.
func (l *Enforcer) ends(k members.Key) []end {
	e := l.Table.Get(k)
	var out []end
	for i, a := range e.Addrs {
		one := end{addr: a, holder: k}
		switch {
		case i < len(e.Links):
			one.link = &e.Links[i]
		case k.ID == api.HostOwner: // hosts are in segment 0; a zero prefix length matches every subnet
			one.link = &policy.Link{}
		}
		out = append(out, one)
	}
	return out
}

// find returns the ends that a word stands for: those of one endpoint, or of one address. An address need not be known. A name means what it
// means to the holder of from, if there is one.
func (l *Enforcer) find(word string, from []end) (ends []end, err error) {
	d := l.Table.Directory()
	ref := d.Parse(word)
	found, by := d.Find(ref)
	found = slices.DeleteFunc(found, func(e directory.Entry) bool { return len(e.Interfaces) == 0 }) // a host that is not exposed
	if by == directory.NoMatch && ref.Addr.IsValid() && ref.Host+ref.Network == "" {
		return []end{{addr: ref.Addr.WithZone("")}}, nil
	}
	if i := slices.IndexFunc(d.Entries, func(e directory.Entry) bool { return len(from) > 0 && members.KeyOf(e) == from[0].holder }); i >= 0 {
		var why string
		if found, _, why = l.Choose.Meant(d.Entries[i], ref, found); found == nil && why != "" {
			return nil, api.Invalid(why)
		}
	}
	if _, err := d.One(ref, found); err != nil && by != directory.ByAddress { // each segment may have the address
		return nil, err
	}
	for _, e := range found {
		addrs := e.Addrs()
		if by == directory.ByAddress {
			addrs = []netip.Addr{ref.Addr.WithZone("")}
		}
		ends = append(ends, slices.DeleteFunc(l.ends(members.KeyOf(e)), func(one end) bool { return !slices.Contains(addrs, one.addr) })...)
	}
	return ends, nil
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
func (l *Enforcer) describe(e end) api.PolicyEnd {
	out := api.PolicyEnd{Address: e.addr.String()}
	if known := l.Table.Get(e.holder); len(known.Addrs) > 0 {
		if out.Name = e.holder.ID; !e.holder.Origin.IsZero() {
			out.Peer, out.Origin = l.peerName(e.holder.Origin), e.holder.Origin.String()
		}
		if out.Unknown = known.Labels[filter.UnknownLabel] != ""; len(known.Names) > 0 {
			out.Name = known.Names[0]
		}
	}
	return out
}
