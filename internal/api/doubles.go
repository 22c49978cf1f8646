package api

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Limits of what a status shows.
const (
	maxDoubles = 20
	maxHolders = 4
)

// A Double is a set of containers, hosts or clients that have the same addresses in one network.
type Double struct {
	Network   string
	Segment   uint16       `json:",omitempty"`
	Addresses []netip.Addr `json:",omitempty"` // the IP addresses that all holders have
	MAC       string       `json:",omitempty"` // the MAC address that all holders have
	Holders   []DoubleHolder
	Recent    bool `json:"-"` // it may only be a move of which this host has heard one half
}

// DoubleHolder is one of the endpoints of a Double.
type DoubleHolder struct {
	Name      string       // NAME on HOST, the host NAME, or the client NAME
	Peer      string       `json:",omitempty"` // a client has none
	Addresses []netip.Addr // those of its IP addresses that are affected
}

// Fault names the addresses and their holders.
func (d Double) Fault() string {
	what := Texts(d.Addresses)
	if d.MAC != "" {
		what = append(what, "the MAC address "+d.MAC)
	}
	var names []string
	for i, h := range d.Holders {
		if i == maxHolders {
			names = append(names, fmt.Sprintf("%d more", len(d.Holders)-i))
			break
		}
		names = append(names, h.Name)
	}
	text := fmt.Sprintf("%s is used by %s in the network %s", what[0], strings.Join(names, " and by "), d.Network)
	if len(what) > 1 {
		text += " (also " + Listed(what[1:]) + ")"
	}
	return text
}

// Remedy says how to end the fault.
func (d Double) Remedy() string {
	if len(d.Addresses) == 0 {
		return "recreate or reattach all but one without that MAC address, which an updater such as Watchtower may have copied"
	}
	return "give all but one another address, for example by recreating or reattaching a container without a fixed one"
}

// String returns the fault and its remedy.
func (d Double) String() string { return d.Fault() + ": " + d.Remedy() }

// AddDoubles adds the doubles that the allocator of the peer self has not reported. It must follow AddSpace, and it modifies list.
func (d *Description) AddDoubles(self string, list []Double) {
	if d.IPAM != nil {
		shared := map[netip.Addr]bool{}
		for _, s := range d.IPAM.Shared {
			p, _ := netip.ParsePrefix(s.CIDR) // formatted by the allocator
			shared[p.Addr()] = true
		}
		list = slices.DeleteFunc(list, func(one Double) bool {
			return slices.ContainsFunc(one.Holders, func(h DoubleHolder) bool { return h.Peer == self }) &&
				slices.ContainsFunc(one.Addresses, func(a netip.Addr) bool { return shared[a] })
		})
		d.IPAM.Doubles = list
	}
	d.AddProblems(ProblemDuplicate, Texts(list[:min(len(list), maxDoubles)])...)
	if len(list) > maxDoubles {
		d.AddProblems(ProblemDuplicate, fmt.Sprintf("further addresses are used twice, %d in all", len(list)))
	}
}
