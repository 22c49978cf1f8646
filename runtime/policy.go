package runtime

import (
	"net/netip"
	"slices"
)

// Policy is a policy for the frames on a bridge, in the form that is compiled for the kernel.
type Policy struct {
	Allow   bool // the verdict if no rule matches
	Sides   []Side
	Rules   []PolicyRule
	Members [][]netip.Addr // current members of each Dynamic side; PolicyChange reports later changes
	About   int            // in a policy of pods: the side with the selected pods; the rules allow traffic between other pods
}

// Side is the source or destination of rules: any address, subnets, or a changing set of members.
type Side struct {
	Text    string // with Nets, identifies the side across policies
	Any     bool
	Dynamic bool // it has members
	Hosts   bool // it contains the hosts' own addresses, from which DHCP may answer
	Nets    []netip.Prefix
}

// PolicyRule is one rule. The first rule that matches a packet decides.
type PolicyRule struct {
	Text     string // identifies its counter across policies
	Allow    bool
	From, To int     // indexes into Policy.Sides
	Protos   []uint8 // empty matches all; 1 stands for both ICMP and ICMPv6
	Ports    []PortRange
}

// PortRange is a range of destination ports.
type PortRange struct{ First, Last uint16 }

// PolicyChange adds a member to a side or removes one.
type PolicyChange struct {
	Side  int
	Addr  netip.Addr
	Added bool
}

// PolicyCount is the value of a rule's counter.
type PolicyCount struct{ Packets, Bytes uint64 }

// Allows reports whether the policy allows the first packet of a flow. member reports whether an address is a member of a side.
func (p *Policy) Allows(from netip.Addr, to netip.AddrPort, proto uint8, member func(side int, a netip.Addr) bool) bool {
	within := func(side int, a netip.Addr) bool {
		s := &p.Sides[side]
		return s.Any || slices.ContainsFunc(s.Nets, func(n netip.Prefix) bool { return n.Contains(a) }) || s.Dynamic && member(side, a)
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
