package runtime

import (
	"fmt"
	"net/netip"
	"slices"
)

// An Outlet describes what a container's networks ask of its way out: the interface on an engine's bridge that carries its outbound
// traffic and published ports. The engine creates that interface, and knows nothing of these networks.
type Outlet struct {
	Link string // the interface's name; "" stands for that of the default route
	// Addresses are the container's addresses in weave's networks that are not internal. Published ports lead to the first of each
	// IP version.
	Addresses []netip.Addr
	Others    []netip.Addr // its remaining addresses from weave
	Ports     []PublishedPort
	MTU       int // bytes; 0: the interface's
}

// Own returns the first of the Addresses that has the IP version of like, or the zero Addr.
func (o Outlet) Own(like netip.Addr) netip.Addr {
	for _, a := range o.Addresses {
		if a.Is4() == like.Is4() {
			return a
		}
	}
	return netip.Addr{}
}

// LimitMTU lowers the MTU to mtu, unless that is 0.
func (o *Outlet) LimitMTU(mtu int) {
	if mtu != 0 && (o.MTU == 0 || mtu < o.MTU) {
		o.MTU = mtu
	}
}

// A PublishedPort is a container's port that its engine offers on the host.
type PublishedPort struct {
	Proto    string // only "tcp" and "udp" count
	Port     uint16
	Host     netip.Addr `json:",omitzero"` // invalid: all addresses of both IP versions
	HostPort uint16     // 0: unknown
}

// Translatable reports whether weave's rules know the port's protocol.
func (p PublishedPort) Translatable() bool { return p.Proto == "tcp" || p.Proto == "udp" }

// GatewayBridge is the name of Docker's network for outlets, and the usual name of its bridge.
const GatewayBridge = "docker_gwbridge"

var (
	outletSubnet6  = netip.MustParsePrefix("fd6b:19c4:e783::/48")
	gatewaySubnet6 = netip.PrefixFrom(outletSubnet6.Addr(), 64)
)

// OutletSubnet6 returns the range of outlets' IPv6 addresses (RFC 4193). They never leave their host. The first /64 is Docker's.
func OutletSubnet6() netip.Prefix { return outletSubnet6 }

// GatewayAddress6 returns the IPv6 address that goes with an IPv4 address on GatewayBridge. Docker keeps those unique.
func GatewayAddress6(v4 netip.Addr) netip.Prefix {
	a := gatewaySubnet6.Addr().As16()
	copy(a[12:], v4.AsSlice())
	return netip.PrefixFrom(netip.AddrFrom16(a), gatewaySubnet6.Bits())
}

// GatewayForwardings returns the forwardings that lead IPv6 clients to the published ports of the container at an address on
// GatewayBridge.
func GatewayForwardings(to netip.Addr, ports []PublishedPort) (list []Forwarding) {
	for _, p := range ports {
		if !p.Host.IsValid() {
			p.Host = netip.IPv6Unspecified()
		}
		if !p.Translatable() || p.HostPort == 0 || p.Host.Is4() || p.Host.IsLoopback() {
			continue
		}
		list = append(list, Forwarding{
			Proto: p.Proto, At: netip.AddrPortFrom(p.Host, p.HostPort), Targets: []netip.AddrPort{netip.AddrPortFrom(to, p.Port)},
		})
	}
	return list
}

// sparingProxy narrows a rule of GatewayForwardings, and returns any other as it is. As on Docker's own bridges, Docker's proxy serves the
// clients that cannot be routed to the container.
func sparingProxy(r Rule) Rule {
	if gatewaySubnet6.Contains(r.To.Addr()) {
		r.NotIn = GatewayBridge
		r.NotSource = linkLocal6
	}
	return r
}

// GatewayClamp returns the rule that keeps new TCP connections through GatewayBridge to an MTU.
func GatewayClamp(mtu int) Rule {
	return Rule{Place: Forward, Label: fmt.Sprint("outlets within MTU ", mtu), In: GatewayBridge, MTU: mtu, Verdict: Clamp}
}

// GatewayRules returns the rules that Docker would write if GatewayBridge had IPv6. They must precede the rules that accept packets.
//
// Docker's own IPv6 on that bridge would reach the containers of all networks, and take IPv6 clients from their servers at 0.0.0.0.
func GatewayRules(b Bridges) []Rule {
	any6 := netip.PrefixFrom(netip.IPv6Unspecified(), 0)
	rules := []Rule{
		// The kernel may begin to track IPv6 only now, and would take the connections of Docker's proxy for new ones.
		{Place: Prerouting, Label: "open connections", Source: any6, Reply: ReplyTCP, Verdict: Return},
		{Place: Output, Label: "open connections", Source: any6, Reply: ReplyTCP, Verdict: Return},
		{Place: Postrouting, Label: "from outlets", NotOut: GatewayBridge, Source: gatewaySubnet6, Verdict: Masquerade},
		{Place: Foreign, Label: "from outlets", DockerOnly: true, In: GatewayBridge, Source: gatewaySubnet6, Verdict: Accept},
		{Place: Foreign, Label: "to outlets", DockerOnly: true, Out: GatewayBridge, Destination: gatewaySubnet6, Verdict: Accept},
		{Place: Forward, Label: "not among outlets", In: GatewayBridge, Out: GatewayBridge, Source: any6, Verdict: Drop},
		{Place: Forward, Label: "not to outlets", Destination: gatewaySubnet6, Uninvited: true, Verdict: Drop},
	}
	// The accept above comes before the rules by which engines protect their bridges.
	from := func(r Rule) {
		r.Place = Forward
		r.In = GatewayBridge
		r.Source = gatewaySubnet6
		r.Uninvited = true
		rules = append(rules, r)
	}
	for _, name := range b.Others {
		from(Rule{Label: "outlets to " + name, Out: name, Verdict: Accept})
	}
	for _, name := range slices.Concat(usualBridges, b.Named) {
		from(Rule{Label: "outlets not to " + name, Out: name, Verdict: Drop})
	}
	for _, prefix := range usualPrefixes {
		from(Rule{Label: "outlets not to any " + prefix, OutPrefix: prefix, Verdict: Drop})
	}
	return rules
}
