package filter

import (
	"net/netip"
	"slices"

	"go4.org/netipx"
)

// A Holder is an endpoint that is allowed to use the addresses of some subnets besides its own.
type Holder struct {
	Endpoint
	Allowed []netip.Prefix
}

// AllowedSides holds the subnets that belong to each operand, and then to each group, because endpoints are allowed to use them. Those
// of a draft follow.
type AllowedSides [][]netip.Prefix

// Equal reports whether two results of Document.Allowed for one policy are the same.
func (s AllowedSides) Equal(other AllowedSides) bool { return slices.EqualFunc(s, other, slices.Equal) }

// Allowed returns where the endpoints' allowed addresses belong, or nil if there are none. Any of several endpoints may have such an
// address at a time. So it is in a deny rule's operand if one of them is, and in an allow rule's only if all are.
func (d *Document) Allowed(holders []Holder) AllowedSides {
	var subnets []netip.Prefix
	for _, e := range holders {
		subnets = append(subnets, e.Allowed...)
	}
	if len(subnets) == 0 {
		return nil
	}
	m := NewMembers(d)
	out := make(AllowedSides, m.sides())
	for _, piece := range pieces(subnets, d.bounds()) {
		some, all := m.sidesAt(holders, piece.Addr())
		for side := range out {
			allows := side < len(d.Operands) && !d.Operands[side].Denies
			if all.has(side) || some.has(side) && !allows {
				out[side] = append(out[side], piece)
			}
		}
	}
	if d.Draft != nil {
		out = append(out, d.Draft.Allowed(holders)...)
	}
	return out
}

// sidesAt returns the sides that contain some of the holders of an address, and those that contain all. It adds the holders to m.
func (m *Members) sidesAt(holders []Holder, a netip.Addr) (some, all bits) {
	some = make(bits, (m.sides()+63)/64)
	for _, e := range holders {
		if !contains(e.Allowed, a) {
			continue
		}
		e.Addrs = []netip.Addr{a}
		m.Put(e.Endpoint)
		in := make(bits, len(some))
		in.add(m.byID[e.ID].in[0])
		some.add(in)
		if all == nil {
			all = in
		}
		for w := range all {
			all[w] &= in[w]
		}
	}
	return some, all
}

// bounds returns the subnets that narrow down other criteria.
func (d *Document) bounds() (list []netip.Prefix) {
	for _, g := range d.Groups {
		for _, t := range g.Terms {
			if !t.OnlySubnets() {
				list = append(list, t.Subnets...)
			}
		}
	}
	return list
}

// pieces returns the addresses of some subnets as sorted, disjoint ones. Each lies within or outside each of the subnets and the bounds.
func pieces(subnets, bounds []netip.Prefix) (out []netip.Prefix) {
	var split func(p netip.Prefix, cuts []netip.Prefix)
	split = func(p netip.Prefix, cuts []netip.Prefix) {
		cuts = slices.DeleteFunc(slices.Clone(cuts), func(c netip.Prefix) bool { return c.Bits() <= p.Bits() || !p.Contains(c.Addr()) })
		if len(cuts) == 0 {
			out = append(out, p)
			return
		}
		lower := netip.PrefixFrom(p.Addr(), p.Bits()+1)
		split(lower, cuts)
		split(netip.PrefixFrom(netipx.PrefixLastIP(lower).Next(), lower.Bits()), cuts)
	}
	subnets = slices.Compact(slices.SortedFunc(slices.Values(subnets), netip.Prefix.Compare))
	cuts := slices.Concat(subnets, bounds)
	var last netip.Prefix
	for _, p := range subnets {
		if !last.Contains(p.Addr()) {
			last = p
			split(p, cuts)
		}
	}
	return out
}

// WithAllowed returns a document whose operands and groups also contain a result of d.Allowed. They keep their indexes and texts. d is not
// modified, but shares memory with the result.
func (d *Document) WithAllowed(sides AllowedSides) *Document {
	out := *d
	out.Operands = slices.Clone(d.Operands)
	out.Groups = slices.Clone(d.Groups)
	if own := len(d.Operands) + len(d.Groups); len(sides) > own {
		out.Draft = d.Draft.WithAllowed(sides[own:])
		sides = sides[:own]
	}
	for side, subnets := range sides {
		if len(subnets) == 0 {
			continue
		}
		var terms *[]Term
		if side < len(d.Operands) {
			terms = &out.Operands[side].Terms
		} else {
			terms = &out.Groups[side-len(d.Operands)].Terms
		}
		*terms = append(slices.Clip(*terms), Term{Subnets: subnets})
	}
	return &out
}
