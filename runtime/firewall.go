package runtime

import (
	"net/netip"
	"slices"
)

// Family is the address family of a chain.
type Family uint8

const (
	// IPv4, IPv6 and Inet are the nftables families ip, ip6 and inet. Inet has both IP versions.
	IPv4 Family = iota + 1
	IPv6
	Inet
)

// Carries reports whether chains of this family see packets that the rule applies to.
func (f Family) Carries(r Rule) bool {
	v4, v6 := r.Families()
	return f == Inet || f == IPv4 && v4 || f == IPv6 && v6
}

// Chain is a forward or input chain of another program.
type Chain struct {
	Place  Place // Foreign or ForeignInput
	Family Family
	Closed bool     // it drops or rejects packets that no rule matches
	Docker bool     // Docker keeps its rules in its table
	Ours   []string // labels of weave's rules in it
}

// PacketFilter is the part of the host's packet filter that concerns weave.
type PacketFilter struct {
	Own    map[Place][]string // labels of the rules in weave's table, in order; nil if the table is missing
	Others []Chain
}

// A Refusal is a rule of iptables that drops or rejects packets from or to some addresses.
type Refusal struct {
	Chain     string
	Addresses netip.Prefix
	Source    bool // the rule is for packets from the addresses
}

// Repair says which parts of a PacketFilter must be rewritten.
type Repair struct {
	Own    bool  // weave's table
	Others []int // indexes into PacketFilter.Others
}

// None reports whether nothing needs repair.
func (r Repair) None() bool { return !r.Own && len(r.Others) == 0 }

// CheckFilter compares the wanted rules with the seen ones. Without wanted rules, weave's table must not exist. A foreign chain that is not
// Closed gets no rules, because an accept there would change nothing.
func CheckFilter(want []Rule, seen PacketFilter) Repair {
	var r Repair
	for _, place := range []Place{Postrouting, Forward, Prerouting, Output, Input, Raw, Transit} {
		r.Own = r.Own || !slices.Equal(labels(want, place, Inet), seen.Own[place])
	}
	r.Own = r.Own || (seen.Own != nil) != (len(want) > 0)
	for i, c := range seen.Others {
		ours := slices.Sorted(slices.Values(c.Ours))
		if !slices.Equal(ours, slices.Sorted(slices.Values(c.labels(want)))) {
			r.Others = append(r.Others, i)
		}
	}
	return r
}

// Wanted returns the rules that belong in the chain.
func (c Chain) Wanted(rules []Rule) []Rule {
	if !c.Closed {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(rules), func(r Rule) bool { return r.Place != c.Place || !c.Family.Carries(r) || r.DockerOnly && !c.Docker })
}

func (c Chain) labels(rules []Rule) []string { return labels(c.Wanted(rules), c.Place, c.Family) }

func labels(rules []Rule, place Place, f Family) []string {
	var out []string
	for _, r := range rules {
		if r.Place == place && f.Carries(r) {
			out = append(out, r.Label)
		}
	}
	return out
}

// HostAddress is an address of one of the host's interfaces, with its subnet.
type HostAddress struct {
	Prefix netip.Prefix
	Device string
}

// Conflict returns an address of the host that conflicts with an exposed one: the same address, or one whose subnet contains the exposed
// subnet. The host would lose what it reaches there. A smaller subnet inside the exposed one is no conflict, because the longer prefix
// wins. Addresses of the bridge itself are ignored.
func Conflict(exposed netip.Prefix, bridge string, host []HostAddress) (HostAddress, bool) {
	for _, a := range host {
		same := a.Prefix.Addr() == exposed.Addr()
		inside := a.Prefix.Bits() <= exposed.Bits() && a.Prefix.Masked().Contains(exposed.Addr()) && !a.Prefix.IsSingleIP()
		if a.Device != bridge && (same || inside) {
			return a, true
		}
	}
	return HostAddress{}, false
}
