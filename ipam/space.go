package ipam

import (
	"math/bits"
	"net/netip"
	"slices"
)

// space tracks the addresses that this peer owns, and the addresses of the whole range that are held here.
type space struct {
	own    []span // sorted and not adjacent
	size   uint64 // number of addresses in own
	held   bitmap
	lent   bitmap // the numbers in the ledger, which are never granted
	inUse  int    // number of held addresses in own
	ranges span

	excluded []netip.Prefix
	kept     map[netip.Addr]bool // see Keep
	avoided  []span              // sorted and disjoint
	reserved []span              // likewise
}

// runsOf returns the IPv4 addresses of a list as sorted runs.
func runsOf(list []netip.Addr) []span {
	var all []span
	for _, a := range list {
		if a.Is4() {
			all = append(all, span{toUint(a), toUint(a)})
		}
	}
	return disjoint(all)
}

// runsOfSubnets returns the IPv4 subnets of a list as sorted runs.
func runsOfSubnets(list []netip.Prefix) []span {
	var all []span
	for _, p := range list {
		if p.IsValid() && p.Addr().Is4() {
			all = append(all, spanOf(p))
		}
	}
	return disjoint(all)
}

// setOwn replaces the owned addresses.
func (s *space) setOwn(own []span) {
	s.own, s.size, s.inUse = own, 0, 0
	for _, o := range own {
		s.size += o.size()
		s.inUse += s.held.count(o)
	}
}

func (s *space) owns(a uint32) bool {
	_, found := slices.BinarySearchFunc(s.own, a, span.locate)
	return found
}

func (s *space) add(a uint32) {
	if !s.held.has(a) && s.owns(a) {
		s.inUse++
	}
	s.held.add(a)
}

func (s *space) remove(a uint32) {
	if s.held.has(a) && s.owns(a) {
		s.inUse--
	}
	s.held.remove(a)
}

// free returns the number of owned addresses that are not held.
func (s *space) free() uint64 { return s.size - uint64(s.inUse) }

// hosts returns the usable addresses of a subnet: all but the network and the broadcast address.
func hosts(subnet netip.Prefix) span {
	s := spanOf(subnet)
	return span{s.first + 1, s.last - 1}
}

// lowest returns the lowest free owned address in the subnet. It returns one of last only if there is no other.
func (s *space) lowest(subnet netip.Prefix, last map[netip.Addr]bool) (uint32, bool) {
	in := hosts(subnet)
	for _, o := range s.usable(s.own, subnet) {
		m, found := o.intersect(in)
		for a := m.first; found; a++ {
			if a, found = s.held.next(a, m.last, false); found && !last[toAddr(a)] && !s.lent.has(a) {
				return a, true
			}
			found = found && a < m.last
		}
	}
	if len(last) > 0 {
		return s.lowest(subnet, nil)
	}
	return 0, false
}

// usable returns spans without the excluded parts of a subnet and the avoided and reserved addresses.
func (s *space) usable(spans []span, subnet netip.Prefix) []span {
	for _, p := range s.excluded {
		if p.Bits() > subnet.Bits() && subnet.Contains(p.Addr()) {
			spans = without(spans, spanOf(p))
		}
	}
	return without(without(spans, s.avoided...), s.reserved...)
}

// gaps returns the free runs of owned addresses in within.
func (s *space) gaps(within span) []span {
	var out []span
	for _, o := range s.own {
		if m, some := o.intersect(within); some {
			for run := range s.held.runs(m, false) {
				out = slices.AppendSeq(out, s.lent.runs(run, false))
			}
		}
	}
	return out
}

// spare returns the block to grant to a peer that needs addresses in the subnet. It is the beginning, up to most addresses, of the largest
// free CIDR block with at most half of the subnet's free addresses. It has at least one usable address. Of equal blocks spare picks the last,
// because local allocation starts at the first.
func (s *space) spare(subnet netip.Prefix, most uint64) (span, bool) {
	useful := hosts(subnet)
	gaps := s.usable(s.gaps(spanOf(subnet)), subnet)
	var free uint64
	for _, g := range gaps {
		if m, some := g.intersect(useful); some {
			free += m.size()
		}
	}
	if free == 0 || most == 0 {
		return span{}, false
	}
	limit := uint64(1) << (bits.Len64(max(free/2, 1)) - 1)
	var best span
	for _, g := range gaps {
		b := lastBlock(g, limit)
		if _, some := b.intersect(useful); !some {
			m, any := g.intersect(useful)
			if !any {
				continue
			}
			b = lastBlock(m, limit)
		}
		if best == (span{}) || b.size() >= best.size() {
			best = b
		}
	}
	if size := uint64(1) << (bits.Len64(most) - 1); size < best.size() {
		best.last = max(best.first+uint32(size-1), useful.first)
	}
	return best, true
}

// lastBlock returns the last of the largest CIDR blocks in g that have at most limit addresses. limit must be a power of two.
func lastBlock(g span, limit uint64) span {
	for size := limit; ; size /= 2 {
		end := (uint64(g.last) + 1) / size * size
		if end >= size && end-size >= uint64(g.first) {
			return span{uint32(end - size), uint32(end - 1)}
		}
	}
}
