package ipam

import (
	"net/netip"
	"slices"
	"time"
)

// Holding is an address and its holder.
type Holding struct {
	OwnerID   string
	CIDR      netip.Prefix // the address, with the length of its subnet's prefix
	Container bool         // the holder is a container, and the holding ends with it
	Chosen    bool         // a user chose this address
}

// holdings stores the addresses in use on this host. Addresses outside the range are only recorded.
type holdings struct {
	inside    table
	outside   map[netip.Addr]Holding
	byOwnerID map[string][]netip.Addr // the keys of outside by owner ID, sorted
	dying     map[string]time.Time    // when the addresses of dead containers expire, by owner ID
}

func newHoldings() holdings {
	return holdings{outside: map[netip.Addr]Holding{}, byOwnerID: map[string][]netip.Addr{}, dying: map[string]time.Time{}}
}

// get returns the holding of a. The flag in says whether a is in the range.
func (h *holdings) get(a netip.Addr, in bool) (Holding, bool) {
	if !in {
		v, there := h.outside[a]
		return v, there
	}
	n := h.inside.lookAddr(toUint(a))
	if n == 0 {
		return Holding{}, false
	}
	return h.inside.holding(n), true
}

func (t *table) holding(n uint32) Holding {
	r := t.record(n)
	return Holding{string(t.ownerIDOf(r)), netip.PrefixFrom(toAddr(r.addr), int(r.bits)), r.container, r.chosen}
}

// set stores w and replaces any other holding of its address.
func (h *holdings) set(w Holding, in bool) {
	a := w.CIDR.Addr()
	old, there := h.get(a, in)
	switch {
	case there && old.OwnerID != w.OwnerID:
		h.remove(a, in)
	case there && in:
		r := h.inside.record(h.inside.lookAddr(toUint(a)))
		r.bits, r.container, r.chosen = uint8(w.CIDR.Bits()), w.Container, w.Chosen
		return
	}
	if in {
		h.inside.add(toUint(a), w)
		return
	}
	h.outside[a] = w
	list := h.byOwnerID[w.OwnerID]
	if i, known := slices.BinarySearchFunc(list, a, netip.Addr.Compare); !known {
		h.byOwnerID[w.OwnerID] = slices.Insert(list, i, a)
	}
}

// remove deletes the holding of a.
func (h *holdings) remove(a netip.Addr, in bool) {
	old, there := h.get(a, in)
	switch {
	case !there:
		return
	case in:
		h.inside.remove(toUint(a))
	default:
		delete(h.outside, a)
		left := slices.DeleteFunc(h.byOwnerID[old.OwnerID], func(had netip.Addr) bool { return had == a })
		if h.byOwnerID[old.OwnerID] = left; len(left) == 0 {
			delete(h.byOwnerID, old.OwnerID)
		}
	}
	if len(h.of(old.OwnerID)) == 0 {
		delete(h.dying, old.OwnerID)
	}
}

// of returns the holdings of an owner ID: first those in the range, in the order of allocation, then the others.
func (h *holdings) of(ownerID string) []Holding {
	var out []Holding
	for n := h.inside.lookOwnerID(ownerID); n != 0; n = h.inside.record(n).next {
		out = append(out, h.inside.holding(n))
	}
	for _, a := range h.byOwnerID[ownerID] {
		out = append(out, h.outside[a])
	}
	return out
}

func byAddress(x, y Holding) int { return x.CIDR.Addr().Compare(y.CIDR.Addr()) }

// all returns all holdings, sorted by address.
func (h *holdings) all() []Holding {
	out := make([]Holding, 0, h.len())
	for _, n := range h.inside.byAddr.slots {
		if n != 0 {
			out = append(out, h.inside.holding(n))
		}
	}
	for _, v := range h.outside {
		out = append(out, v)
	}
	slices.SortFunc(out, byAddress)
	return out
}

func (h *holdings) len() int { return h.inside.n + len(h.outside) }
