package runtime

import (
	"net/netip"
	"strconv"
)

// NamePort is a port of UDP and TCP at which the host answers everybody on the bridge: its name server's.
type NamePort struct {
	At   netip.Prefix
	Port uint16
}

// Reply matches packets that start nothing: answers to the host, and what keeps a link working. It needs no connection tracking,
// which would cost each packet of the host; so answers by UDP reach exposed addresses only.
type Reply uint8

const (
	// ReplyTCP is TCP except for the first packet of a connection.
	ReplyTCP Reply = iota + 1
	// ReplyICMP is ICMP except for requests that the kernel answers.
	ReplyICMP
	// ReplyICMPv6 is the same for IPv6, with neighbour discovery and multicast listener discovery.
	ReplyICMPv6
	// ReplyIGMP is IGMP.
	ReplyIGMP
)

var (
	all4       = netip.MustParsePrefix("0.0.0.0/0")
	all6       = netip.MustParsePrefix("::/0")
	linkLocal6 = netip.MustParsePrefix("fe80::/10")
)

const portDHCP, portDHCPv6 = 67, 547

// GuardRules keep the host's own services from the network, in order. The bridge has link-scope addresses from the start, by which
// every container of the network would reach each port that listens at all addresses of the host, or that Docker publishes.
//
//   - Names are answered, and replies to the host pass.
//   - Who is in an exposed subnet reaches the host, except at its link-scope addresses, and everybody reaches an exposed address.
//   - The host forwards packets of the network elsewhere only after it was exposed in their family.
func GuardRules(bridge string, exposed []Exposure, names []NamePort) []Rule {
	input := func(r Rule) Rule { r.Place = Input; return r }
	rules := []Rule{input(Rule{Label: "not from " + bridge, NotIn: bridge, Verdict: Accept})}
	for _, n := range names {
		for _, proto := range []string{"udp", "tcp"} {
			r := Rule{Label: "names by " + proto, In: bridge, Destination: n.At, Port: PortMatch{Proto: proto, Port: n.Port}, Verdict: Accept}
			if n.Port != portDNS {
				r.Label += " at port " + strconv.Itoa(int(n.Port))
				r.Place = ForeignInput // ExposeRules has the usual port
				rules = append(rules, r)
			}
			rules = append(rules, input(r))
		}
	}
	for i, label := range []string{"replies by tcp", "replies by icmp", "replies by icmpv6", "igmp"} {
		rules = append(rules, input(Rule{Label: label, Reply: Reply(i + 1), Verdict: Accept}))
	}
	rules = append(rules, guardFamily(bridge, exposed, all4, serviceRange, portDHCP)...)
	rules = append(rules, guardFamily(bridge, exposed, all6, linkLocal6, portDHCPv6)...)
	return append(rules, input(Rule{Label: "nothing else", Verdict: Drop}))
}

// guardFamily are the rules that depend on whether the host is exposed in a family.
func guardFamily(bridge string, exposed []Exposure, all, linkScope netip.Prefix, dhcp uint16) []Rule {
	var own []Exposure
	for _, e := range exposed {
		if e.Prefix.Addr().Is4() == all.Addr().Is4() {
			own = append(own, e)
		}
	}
	if len(own) == 0 {
		return []Rule{{Place: Forward, Label: "nothing from " + all.String(), In: bridge, NotOut: bridge, Source: all, Verdict: Drop}}
	}
	rules := []Rule{
		{Place: Input, Label: "dhcp of " + all.String(), Source: all, Port: PortMatch{Proto: "udp", Port: dhcp}, Verdict: Accept},
		{Place: Input, Label: "not to " + linkScope.String(), Destination: linkScope, Verdict: Drop},
	}
	for _, subnet := range subnets(own, false) {
		rules = append(rules, Rule{Place: Input, Label: "from " + subnet.String(), Source: subnet, Verdict: Accept})
	}
	var addresses []netip.Prefix
	for _, e := range own {
		addresses = Add(addresses, []netip.Prefix{netip.PrefixFrom(e.Prefix.Addr(), e.Prefix.Addr().BitLen())})
	}
	for _, a := range addresses {
		rules = append(rules, Rule{Place: Input, Label: "to " + a.String(), Destination: a, Verdict: Accept})
	}
	return rules
}

// BridgedRules keep packets that only cross the bridge from being tracked as connections, in order. Where the kernel shows these to the packet
// filter (net.bridge.bridge-nf-call-iptables, which Docker sets) and anything on the host translates addresses, each packet of the
// kernel path would pay for it.
//
// A host that is exposed, or leads ports, may be the way of a packet whose answer crosses the bridge only: there all are tracked.
func BridgedRules(bridge string, exposed []Exposure, led []Forwarding) []Rule {
	if len(exposed)+len(led) > 0 {
		return nil
	}
	return []Rule{
		{Place: Raw, Label: "bridged by IPv4", In: bridge, NotDest: serviceRange, Verdict: NoTrack}, // names may be led elsewhere
		{Place: Raw, Label: "bridged by IPv6", In: bridge, NotDest: linkLocal6, Verdict: NoTrack},
	}
}
