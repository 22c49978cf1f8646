package runtime

import (
	"net/netip"
	"slices"
)

// Policy is what frames on a bridge are held against, as it goes into the kernel.
type Policy struct {
	Allow   bool // what no rule is about
	Sides   []Side
	Rules   []PolicyRule
	Members [][]netip.Addr // of each side that is Living, now; PolicyChange tells of later ones
	About   int            // of pods' policies: the side of those that it is about; its rules allow packets between others
}

// Side is one side of rules: everybody, subnets, or who is a member.
type Side struct {
	Text   string // names it: one with the same text and subnets is the same side of another policy
	Any    bool
	Living bool // it has members
	Hosts  bool // it has the hosts' own addresses, which DHCP may answer from
	Nets   []netip.Prefix
}

// PolicyRule decides about a packet if it is the first that matches.
type PolicyRule struct {
	Text     string // names its counter: a rule with the same text keeps it
	Allow    bool
	From, To int     // of Policy.Sides
	Protos   []uint8 // none: all. 1 stands for ICMP of both families
	Ports    []PortRange
}

// PortRange is a range of destination ports.
type PortRange struct{ First, Last uint16 }

// PolicyChange is a member that came or went.
type PolicyChange struct {
	Side  int
	Addr  netip.Addr
	Added bool
}

// PolicyCount is what a rule's counter shows.
type PolicyCount struct{ Packets, Bytes uint64 }

// Allows tells what follows for a first packet to a port. member tells who is a member of a side.
func (p *Policy) Allows(from netip.Addr, to netip.AddrPort, proto uint8, member func(side int, a netip.Addr) bool) bool {
	within := func(side int, a netip.Addr) bool {
		s := &p.Sides[side]
		return s.Any || slices.ContainsFunc(s.Nets, func(n netip.Prefix) bool { return n.Contains(a) }) || s.Living && member(side, a)
	}
	for i := range p.Rules {
		r := &p.Rules[i]
		if len(r.Protos) > 0 && !slices.Contains(r.Protos, proto) {
			continue
		}
		if len(r.Ports) > 0 && !slices.ContainsFunc(r.Ports, func(x PortRange) bool { return x.First <= to.Port() && to.Port() <= x.Last }) {
			continue
		}
		if within(r.From, from) && within(r.To, to.Addr()) {
			return r.Allow
		}
	}
	return p.Allow
}
