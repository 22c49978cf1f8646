package runtime

import (
	"net/netip"
	"slices"
)

// OpenMark is the packet mark by which an administrator lets routed packets into the network.
const OpenMark = 6783

// EntryRules returns the rules that keep the outside from the bridge, in order. They must follow ExposeRules.
//
// A routed packet enters only as a reply, through a forwarded port or from one of the sources. It has the host's rights there. The engines'
// bridges are therefore no source, whatever their subnets are, and need OpenMark.
//
// The rules of a host that is not exposed read no connection, because tracking slows every packet.
func EntryRules(bridge string, exposed []Exposure, sources []netip.Prefix, b Bridges) []Rule {
	closed := Rule{Place: Forward, Label: "nothing enters", Out: bridge, Verdict: Drop}
	if len(exposed) == 0 {
		return []Rule{closed}
	}
	rules := []Rule{
		{Place: Forward, Label: "answers", Out: bridge, Established: true, Verdict: Accept},
		{Place: Forward, Label: "led", Out: bridge, DNATed: true, Verdict: Accept},
		{Place: Forward, Label: "opened", Out: bridge, Mark: OpenMark, Verdict: Accept},
	}
	if len(sources) == 0 {
		return append(rules, closed)
	}
	var routed []Rule
	for _, s := range sources {
		routed = append(routed, Rule{Place: Forward, Label: "routed from " + s.String(), Out: bridge, Source: s, Verdict: Accept})
	}
	return append(rules, b.split(closed, append(routed, closed))...)
}

// OwnAddresses returns the host's distinct addresses in all networks, as prefixes of full length.
func OwnAddresses(bridge string, exposed []Exposure, links []HostLink) (own []HostAddress) {
	add := func(p netip.Prefix, device string) {
		if a := (HostAddress{netip.PrefixFrom(p.Addr(), p.Addr().BitLen()), device}); !slices.Contains(own, a) {
			own = append(own, a)
		}
	}
	for _, e := range exposed {
		add(e.Prefix, bridge)
	}
	for _, l := range links {
		for _, p := range l.Addresses {
			add(p, l.Name(bridge))
		}
	}
	return own
}

// AddressRules returns the rules by which each of OwnAddresses serves only its network, the host and the sources, in order. The kernel would
// answer at every interface. They must follow HostLinkRules, and precede GuardRules.
func AddressRules(bridge string, own []HostAddress, sources []netip.Prefix) []Rule {
	if len(own) == 0 {
		return nil
	}
	rules := []Rule{{Place: Input, Label: "from this host", In: "lo", Verdict: Accept}}
	for _, s := range sources {
		rules = append(rules, Rule{Place: Input, Label: "routed from " + s.String(), NotIn: bridge, Source: s, Verdict: Accept})
	}
	for _, a := range own {
		rules = append(rules, Rule{Place: Input, Label: "outside to " + a.Prefix.String(), NotIn: a.Device, Destination: a.Prefix, Uninvited: true, Verdict: Drop})
	}
	return rules
}

// ownPrefix begins the names of the bridges of all daemons, and of their interfaces in segments.
const ownPrefix = "weave"

// TransitRules returns the rules that keep a host from routing between its other networks, in order. confined has the prefix of length 0
// for each IP version that the host forwards only for weave's sake. The engines' bridges pass, because an engine that begins to need
// forwarding does not wait for a daemon to remove the rules.
func TransitRules(confined []netip.Prefix, b Bridges) []Rule {
	if len(confined) == 0 {
		return nil
	}
	rules := []Rule{
		{Place: Transit, Label: "not routed", Unrouted: true, Verdict: Accept},
		{Place: Transit, Label: "from weave", InPrefix: ownPrefix, Verdict: Accept},
		{Place: Transit, Label: "to weave", OutPrefix: ownPrefix, Verdict: Accept},
	}
	var closed []Rule
	for _, all := range confined {
		closed = append(closed, Rule{Place: Transit, Label: "no router for " + all.String(), Source: all, Uninvited: true, Verdict: Drop})
	}
	return append(rules, b.split(Rule{Place: Transit, Label: "engines", Verdict: Accept}, closed)...)
}

// ClaimedRule returns the rule that suspends the TransitRules of one IP version. It must precede them.
func ClaimedRule(all netip.Prefix) Rule {
	return Rule{Place: Transit, Label: "another program routes " + all.String(), Source: all, Verdict: Accept}
}
