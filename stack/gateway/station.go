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
func (s *Station) MAC() stack.MAC {
	mac, a := ServiceMAC, s.Addrs[0].Addr().As4()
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

// beside returns the station's address in the subnet of a. ok is false if it has none there.
func (s *Station) beside(a netip.Addr) (own netip.Addr, ok bool) {
	for _, p := range s.Addrs {
		if p.Contains(a) {
			return p.Addr(), true
		}
	}
	return own, false
}

// Table finds stations by address. It is immutable.
type Table struct {
	byAddr map[netip.Addr]*Station
	sites  []*Station
}

// NewTable returns a table of stations whose addresses and routes do not overlap.
func NewTable(all []*Station) *Table {
	t := &Table{byAddr: make(map[netip.Addr]*Station, 2*len(all))}
	for _, s := range all {
		for _, p := range s.Addrs {
			t.byAddr[p.Addr()] = s
		}
		if len(s.Routes) > 0 {
			t.sites = append(t.sites, s)
		}
	}
	return t
}

// Owner returns the station that has an address or leads to it, or nil.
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

// Local reports whether a MAC belongs to a station that is present.
func (t *Table) Local(mac stack.MAC) bool {
	s := t.byAddr[netip.AddrFrom4([4]byte(mac[2:]))]
	return s != nil && s.MAC() == mac && s.Present.Load()
}
