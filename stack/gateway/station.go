package gateway

import (
	"net/netip"
	"slices"
	"sync/atomic"

	"weave.example/weave/stack"
)

// MTU is the size in bytes of the largest IP packet for a client. It is the least that IPv6 allows, and the default of the phones' apps.
const MTU = 1280

// ServiceMAC is the MAC of the stack on the Service link.
var ServiceMAC = stack.MAC{0x0e, 0x77, 0, 0, 0, 0}

// Station is a client on the Ethernet. Only Present may change once it is in a Table.
type Station struct {
	Addrs    []netip.Prefix // its addresses with the lengths of their subnets; the first is IPv4
	Routes   []netip.Prefix // the site behind it
	Resolver netip.Addr     // the address of its name server on the Service link
	Exit     bool           // it may reach the outside through the Service link
	Present  atomic.Bool    // it is connected to this host

	asked budget // guarded by the mutex of Neighbours
}

// MAC returns the station's Ethernet address.
func (s *Station) MAC() stack.MAC { return macOf(s.Addrs) }

// macOf returns the MAC that follows from the first address.
func macOf(addrs []netip.Prefix) stack.MAC {
	mac, a := ServiceMAC, addrs[0].Addr().As4()
	copy(mac[2:], a[:])
	return mac
}

// has reports whether a is one of the station's own addresses.
func (s *Station) has(a netip.Addr) bool {
	return slices.ContainsFunc(s.Addrs, func(p netip.Prefix) bool { return p.Addr() == a })
}

// routes reports whether a is in the station's site.
func (s *Station) routes(a netip.Addr) bool {
	return slices.ContainsFunc(s.Routes, func(p netip.Prefix) bool { return p.Contains(a) })
}

// Seat is a station's place on a link to containers.
type Seat struct {
	Link  Link
	Addrs []netip.Prefix // its addresses there with the lengths of their subnets; the first is IPv4

	station *Station // set by NewTable
}

// MAC returns the station's Ethernet address on the link.
func (s *Seat) MAC() stack.MAC { return macOf(s.Addrs) }

// home reports whether the seat has the station's own addresses, so that nothing is translated.
func (s *Seat) home() bool { return s.Addrs[0] == s.station.Addrs[0] }

// ofFamily returns the first address in list with the IP version of a, or the zero Addr.
func ofFamily(list []netip.Prefix, a netip.Addr) netip.Addr {
	for _, p := range list {
		if p.Addr().Is4() == a.Is4() {
			return p.Addr()
		}
	}
	return netip.Addr{}
}

// Table finds stations and seats by address. It is immutable.
type Table struct {
	byAddr map[netip.Addr]*Station
	sites  []*Station
	seats  map[*Station][]Seat
	bySeat map[netip.Addr]*Seat
}

// NewTable returns a table of stations with their seats. Their addresses and routes must not overlap. A station is in the default network
// if it has a seat with its own addresses on the Network link.
func NewTable(all map[*Station][]Seat) *Table {
	t := &Table{byAddr: make(map[netip.Addr]*Station, 2*len(all)), seats: make(map[*Station][]Seat, len(all)), bySeat: make(map[netip.Addr]*Seat, 2*len(all))}
	for s, seats := range all {
		for _, p := range s.Addrs {
			t.byAddr[p.Addr()] = s
		}
		if len(s.Routes) > 0 {
			t.sites = append(t.sites, s)
		}
		seats = slices.Clone(seats)
		t.seats[s] = seats
		for i := range seats {
			seats[i].station = s
			for _, p := range seats[i].Addrs {
				t.bySeat[p.Addr()] = &seats[i]
			}
		}
	}
	return t
}

// Owner returns the station that has an address as its own or leads to it, or nil.
func (t *Table) Owner(a netip.Addr) *Station {
	if s := t.byAddr[a]; s != nil {
		return s
	}
	for _, s := range t.sites {
		if s.routes(a) {
			return s
		}
	}
	return nil
}

// seatAt returns the seat that has an address or leads to it, or nil.
func (t *Table) seatAt(a netip.Addr) *Seat {
	if seat := t.bySeat[a]; seat != nil {
		return seat
	}
	if s := t.Owner(a); s != nil {
		return t.bySeat[s.Addrs[0].Addr()]
	}
	return nil
}

// beside returns a station's seat in the smallest subnet that contains a, or nil.
func (t *Table) beside(s *Station, a netip.Addr) (best *Seat) {
	seats, bits := t.seats[s], -1
	for i := range seats {
		for _, p := range seats[i].Addrs {
			if p.Bits() > bits && p.Contains(a) {
				best, bits = &seats[i], p.Bits()
			}
		}
	}
	return best
}

// Local reports whether a MAC belongs to a seat of a station that is present.
func (t *Table) Local(mac stack.MAC) bool {
	seat := t.bySeat[netip.AddrFrom4([4]byte(mac[2:]))]
	return seat != nil && seat.MAC() == mac && seat.station.Present.Load()
}
