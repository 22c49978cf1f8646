package ipam

import (
	"cmp"
	"net/netip"
	"slices"
)

// A place is what one holder may have: a number of the range, either as an address or as the ticket of one.
type place struct {
	number    uint32
	standsFor netip.Prefix
}

// placeOf returns the place of a holding in the range.
func placeOf(h Holding) place { return place{toUint(h.CIDR.Addr()), standsFor(h.OwnerID)} }

// firstPlace returns the place of an address's first ticket.
func (h *holdings) firstPlace(a netip.Prefix) place { return place{toUint(Ticket(h.within, a, 0)), a} }

func (p place) compare(o place) int {
	return cmp.Or(cmp.Compare(p.number, o.number), p.standsFor.Compare(o.standsFor))
}

func (p place) address() netip.Addr { return cmp.Or(p.standsFor.Addr(), toAddr(p.number)) }

// ownerID returns an owner ID from which peers can tell the address.
func (p place) ownerID() string {
	if !p.standsFor.IsValid() {
		return driverPrefix + "#"
	}
	return driverPrefix + p.standsFor.String() + "#"
}

func (p place) wire() *WireLoan {
	w := &WireLoan{Number: p.number}
	if p.standsFor.IsValid() {
		w.StandsFor, _ = p.standsFor.MarshalBinary() // never fails
	}
	return w
}

func (w *WireLoan) place() (p place, ok bool) {
	p.number = w.GetNumber()
	if len(w.GetStandsFor()) == 0 {
		return p, true
	}
	err := p.standsFor.UnmarshalBinary(w.GetStandsFor())
	return p, err == nil && p.standsFor.IsValid()
}

// at returns the holding of a place.
func (h *holdings) at(p place) (Holding, bool) {
	if v, there := h.get(toAddr(p.number)); there && placeOf(v) == p {
		return v, true
	}
	v, there := h.borrowed[p]
	return v, there
}

// like returns the holding that w would replace.
func (h *holdings) like(w Holding) (Holding, bool) {
	if h.within.Contains(w.CIDR.Addr()) {
		return h.at(placeOf(w))
	}
	return h.get(w.CIDR.Addr())
}

// isBorrowed reports whether the place of w is held as a loan.
func (h *holdings) isBorrowed(w Holding) bool {
	return h.within.Contains(w.CIDR.Addr()) && h.borrowed[placeOf(w)].OwnerID != ""
}

// isLater reports whether w is a ticket, but not the first of its address.
func (h *holdings) isLater(w Holding) bool {
	a := standsFor(w.OwnerID)
	return a.IsValid() && !h.within.Overlaps(a) && h.within.Contains(w.CIDR.Addr()) && h.firstPlace(a) != placeOf(w)
}

// borrow stores w as a loan, and replaces any other loan of its place.
func (h *holdings) borrow(w Holding) {
	p := placeOf(w)
	if old, there := h.borrowed[p]; old.OwnerID != w.OwnerID {
		if there {
			h.drop(old)
		}
		h.borrowedBy[w.OwnerID] = append(h.borrowedBy[w.OwnerID], p)
	}
	h.borrowed[p] = w
}

// put stores w. It is a loan if lent is set, or if its place is one already.
func (h *holdings) put(w Holding, lent bool) {
	if lent || h.isBorrowed(w) {
		h.borrow(w)
	} else {
		h.set(w)
	}
	if h.isLater(w) {
		h.later[placeOf(w)] = true
	}
}

// drop deletes a holding of any kind.
func (h *holdings) drop(w Holding) {
	if h.isLater(w) {
		delete(h.later, placeOf(w))
	}
	if !h.isBorrowed(w) {
		h.remove(w.CIDR.Addr())
		return
	}
	delete(h.borrowed, placeOf(w))
	h.borrowedBy[w.OwnerID] = slices.DeleteFunc(h.borrowedBy[w.OwnerID], func(p place) bool { return p == placeOf(w) })
	if len(h.borrowedBy[w.OwnerID]) == 0 {
		delete(h.borrowedBy, w.OwnerID)
	}
	if len(h.of(w.OwnerID)) == 0 {
		delete(h.dying, w.OwnerID)
	}
}
