package weavenet

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"
	"time"
)

// A part is a range of addresses with its owner. It ends at the next part's token. Tokens are only added, and never change their owner.
type part struct {
	Token uint32
	member
}

// awaitRing returns when the range is divided.
func (d *daemon) awaitRing() {
	for tick := time.Tick(gossipEvery); !d.divide(len(d.missing()) == 0); {
		<-tick
	}
}

// divide reports whether there is a ring, and creates one if the mesh is complete. The first peer keeps half of all addresses, and each
// later one three quarters of the rest.
func (d *daemon) divide(complete bool) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.Ring) == 0 && complete {
		peers, n := d.peers(), size(d.universe)
		slices.SortFunc(peers, func(a, b peer) int { return cmp.Compare(a.NickName, b.NickName) })
		for i, p := range peers {
			d.merge(part{number(d.universe.Addr()) + n - n>>max(2*i-1, 0), p.member})
		}
	}
	return len(d.Ring) > 0
}

// The caller of the methods below holds d.mu.

// end returns the address behind the ring's part i.
func (d *daemon) end(i int) uint32 {
	if i+1 < len(d.Ring) {
		return d.Ring[i+1].Token
	}
	return number(d.universe.Addr()) + size(d.universe)
}

// merge adds parts to the ring, and learns the nicknames that the state file lacks.
func (d *daemon) merge(parts ...part) {
	had := len(d.Ring)
	for _, p := range parts {
		if i, found := slices.BinarySearchFunc(d.Ring, p, func(a, b part) int { return cmp.Compare(a.Token, b.Token) }); found {
			d.Ring[i].NickName = cmp.Or(d.Ring[i].NickName, p.NickName)
		} else {
			d.Ring = slices.Insert(d.Ring, i, p)
		}
	}
	if len(d.Ring) > had {
		d.save()
	}
}

// ranges yields the start and end of each run of a subnet's usable addresses that a peer owns.
func (d *daemon) ranges(name string, subnet netip.Prefix) iter.Seq2[uint32, uint32] {
	return func(yield func(first, end uint32) bool) {
		for i, p := range d.Ring {
			first, end := max(p.Token, number(subnet.Addr())+1), min(d.end(i), number(subnet.Addr())+size(subnet)-1)
			if p.Name == name && first < end && !yield(first, end) {
				return
			}
		}
	}
}

// donate gives the third quarter of a range to a peer that owns none of a subnet. The tests' addresses are at the ends of ranges.
func (d *daemon) donate(to member, subnet netip.Prefix) {
	for range d.ranges(to.Name, subnet) {
		return
	}
	for first, end := range d.ranges(d.Self.Name, subnet) {
		if quarter := (end - first) / 4; quarter > 0 {
			d.merge(part{first + 2*quarter, to}, part{first + 3*quarter, d.Self})
			return
		}
	}
}
