package runtime

import (
	"net/netip"
	"slices"
	"strconv"
)

// NamePort is a UDP and TCP port of the name server. Every container on the bridge may reach it.
type NamePort struct {
	At   netip.Prefix
	Port uint16
}

// Reply matches packets that open no connection: replies to the host, and link maintenance. It avoids connection tracking, which would slow
// every packet of the host. UDP replies therefore reach exposed addresses only.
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

// GuardRules returns the rules that protect the host's own services from the network, in order. The bridge always has link-scope addresses.
// Through them every container could otherwise reach each port that listens on all addresses or that Docker publishes.
//
//   - DNS queries and replies to the host pass.
//   - Sources in an exposed subnet reach all of the host's addresses except the link-scope ones. Any source reaches an exposed address.
//   - The host forwards packets from the network only for the IP versions in which it is exposed.
func GuardRules(bridge string, exposed []Exposure, names []NamePort) []Rule {
	input := func(r Rule) Rule { r.Place = Input; return r }
	rules := []Rule{input(Rule{Label: "not from " + bridge, NotIn: bridge, Verdict: Accept})}
	for _, n := range names {
		for _, proto := range []string{"udp", "tcp"} {
			r := Rule{Label: "names by " + proto, In: bridge, Destination: n.At, Port: PortMatch{Proto: proto, Port: n.Port}, Verdict: Accept}
			if n.Port != portDNS {
				r.Label += " at port " + strconv.Itoa(int(n.Port))
				r.Place = ForeignInput // ExposeRules covers the standard port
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

// guardFamily returns the rules that depend on whether the host is exposed in one IP version.
func guardFamily(bridge string, exposed []Exposure, all, linkScope netip.Prefix, dhcp uint16) []Rule {
	own := slices.DeleteFunc(slices.Clone(exposed), func(e Exposure) bool { return e.Prefix.Addr().Is4() != all.Addr().Is4() })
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
	for _, a := range OwnAddresses(bridge, own, nil) {
		rules = append(rules, Rule{Place: Input, Label: "to " + a.Prefix.String(), Destination: a.Prefix, Verdict: Accept})
	}
	return rules
}

// BridgedRules returns the rules that exempt bridged packets from connection tracking. If net.bridge.bridge-nf-call-iptables is set, as
// Docker does, and the host has any NAT, tracking would slow every packet on the kernel path.
//
// A host that is exposed or forwards ports must track the packets that it routes. They arrive for its MAC address, router. If that is zero,
// it tracks all packets.
func BridgedRules(bridge string, exposed []Exposure, led []Forwarding, router MAC) []Rule {
	past := ""
	if len(exposed)+len(led) == 0 {
		router = MAC{}
	} else if past = " past " + router.String(); router.IsZero() {
		return nil
	}
	return []Rule{
		{Place: Raw, Label: "bridged by IPv4" + past, In: bridge, Past: router, NotDest: serviceRange, Verdict: NoTrack}, // DNS may be redirected
		{Place: Raw, Label: "bridged by IPv6" + past, In: bridge, Past: router, NotDest: linkLocal6, Verdict: NoTrack},
	}
}

// GetsReplies reports whether the replies to all packets that the host routes or forwards into the bridge are addressed to the host. It
// need not track bridged packets then.
func GetsReplies(exposed []Exposure, led []Forwarding, sites []Site) bool {
	toSite := func(f Forwarding) bool {
		return slices.ContainsFunc(f.Targets, func(t netip.AddrPort) bool { return BehindBridge(nil, sites, t.Addr()) })
	}
	return !slices.ContainsFunc(exposed, func(e Exposure) bool { return !e.Masquerade || e.KeepSource }) && !slices.ContainsFunc(led, toSite)
}

// BehindBridge reports whether the host routes an address to the bridge.
func BehindBridge(exposed []Exposure, sites []Site, a netip.Addr) bool {
	return slices.ContainsFunc(exposed, func(e Exposure) bool { return e.Prefix.Contains(a) }) ||
		slices.ContainsFunc(sites, func(s Site) bool { return s.Subnet.Contains(a) })
}
