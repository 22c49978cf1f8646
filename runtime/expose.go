package runtime

import (
	"net/netip"
	"slices"
)

// Exposure is an address of the host on the overlay.
type Exposure struct {
	Prefix     netip.Prefix // host bits set: 10.32.0.1/12
	Masquerade bool         // traffic between the subnet and other networks gets the host's address
	Beside     bool         // an IPv6 address that was added automatically to an IPv4 one
	// KeepSource exempts incoming traffic from masquerading. It requires that containers route their replies through this host, as they do
	// if it is their gateway.
	KeepSource bool
}

// Place is the chain of the packet filter that a Rule belongs in.
type Place uint8

const (
	// Postrouting is weave's chain for source NAT.
	Postrouting Place = iota + 1
	// Forward is weave's chain for forwarded packets. It can only forbid: an accept here does not override other chains.
	Forward
	// Foreign is the head of the forward chains of other programs that drop by default (Docker, firewalld, ufw).
	Foreign
	// Prerouting and Output are weave's chains for destination NAT, of incoming and of locally generated packets.
	Prerouting
	Output
	// ForeignInput is like Foreign, for packets to the host itself.
	ForeignInput
	// Input is weave's chain for packets to the host. It can only forbid.
	Input
	// Raw is weave's chain that exempts packets from connection tracking.
	Raw
	// PerPort is the chain of one forwarded port, see PortChain.
	PerPort
	// Transit is weave's chain for packets that leave the host. It can only forbid. Unlike Forward, it tells routed packets from bridged ones.
	Transit
)

// Verdict is the action of a Rule.
type Verdict uint8

const (
	// Return, Masquerade, Accept and Drop are the nftables statements of these names.
	Return Verdict = iota + 1
	Masquerade
	Accept
	Drop
	// DNAT sends the packet to the rule's To.
	DNAT
	// NoTrack exempts the packet from connection tracking.
	NoTrack
	// ByPort jumps to the PortChain of the packet's protocol and destination port, if there is one.
	ByPort
	// Clamp lowers the MSS of a TCP handshake to fit the rule's MTU.
	Clamp
)

// Rule is one rule of the packet filter. Zero fields match every packet.
type Rule struct {
	Place                Place
	Label                string // states the purpose in a few words; unique within the Place
	In, Out              string // interfaces
	NotIn, NotOut        string
	InPrefix             string // the name of the incoming interface begins with it
	OutPrefix            string // likewise, of the outgoing one
	Mark                 uint32
	Past                 MAC  // the frame is for a single station other than this one
	Established          bool // ct state established,related
	FromHost             bool // the source is an address of the host
	Routed               bool // in Postrouting: neither bridged nor sent by the host; old kernels cannot tell, and match nothing
	Unrouted             bool // in Transit: bridged, or sent by the host
	Source, NotSource    netip.Prefix
	Destination, NotDest netip.Prefix // set at most one of these, and one of Source and NotSource
	Port                 PortMatch
	Reply                Reply
	DNATed               bool           // the connection's destination has been translated
	Uninvited            bool           // neither Established nor DNATed
	DockerOnly           bool           // of the Foreign chains, only Docker's gets it
	To                   netip.AddrPort // target of DNAT
	MTU                  int            // for Clamp
	Verdict              Verdict
}

// PortMatch is the part of a Rule that matches ports.
type PortMatch struct {
	Proto string // "tcp" or "udp"; "" matches everything
	Port  uint16
	Local bool // the destination is an address of the host
	OneIn int  // matches one connection in OneIn at random; 0 and 1 match all
}

const portDNS = 53

var multicast6 = netip.MustParsePrefix("ff00::/8")

// ExposeRules returns the rules for a bridge and the host's addresses on it, in order. They mirror Weave Net's iptables rules, for both IP
// versions:
//
//   - Bridged packets pass. They reach the packet filter if net.bridge.bridge-nf-call-iptables is set, as Docker does. They are most of the
//     traffic, so this rule is first.
//   - Containers reach the host's name server, even if the rest of the host is closed to them.
//   - Packets from and to an exposed subnet pass other programs' chains, and are masqueraded if the Exposure asks for it. EntryRules decides
//     which of them enter.
func ExposeRules(bridge string, exposed []Exposure) []Rule {
	rules := []Rule{
		{Place: Forward, Label: "within", In: bridge, Out: bridge, Verdict: Accept},
		{Place: Foreign, Label: "within", In: bridge, Out: bridge, Verdict: Accept},
	}
	for _, proto := range []string{"udp", "tcp"} {
		rules = append(rules, Rule{
			Place: ForeignInput, Label: "names by " + proto, In: bridge, Destination: serviceRange,
			Port: PortMatch{Proto: proto, Port: portDNS}, Verdict: Accept,
		})
	}
	for _, subnet := range subnets(exposed, false) {
		rules = append(
			rules,
			Rule{Place: Foreign, Label: "from " + subnet.String(), In: bridge, Source: subnet, Verdict: Accept},
			Rule{Place: Foreign, Label: "to " + subnet.String(), Out: bridge, Destination: subnet, Verdict: Accept},
		)
	}
	keep := slices.ContainsFunc(exposed, func(e Exposure) bool { return e.KeepSource })
	for _, subnet := range subnets(exposed, true) {
		groups := multicast
		if subnet.Addr().Is6() {
			groups = multicast6
		}
		rules = append(
			rules,
			Rule{Place: Postrouting, Label: "multicast of " + subnet.String(), Source: subnet, Destination: groups, Verdict: Return},
			Rule{Place: Postrouting, Label: "to " + subnet.String(), Out: bridge, FromHost: keep, NotSource: subnet, Destination: subnet, Verdict: Masquerade},
			Rule{Place: Postrouting, Label: "from " + subnet.String(), NotOut: bridge, Source: subnet, NotDest: subnet, Verdict: Masquerade},
		)
	}
	return rules
}

// KeepTracking returns the rule of a host that must go on tracking bridged packets. It takes the place of BridgedRules, and changes no
// verdict. It keeps the kernel's tracking on while other rules come and go.
func KeepTracking(bridge string) Rule {
	return Rule{Place: Forward, Label: "keeps tracking", In: bridge, Out: bridge, Established: true, Verdict: Accept}
}

// subnets returns the distinct subnets of the addresses, in order. With masqueraded it returns only the masqueraded ones.
func subnets(exposed []Exposure, masqueraded bool) []netip.Prefix {
	var out []netip.Prefix
	for _, e := range exposed {
		if e.Masquerade || !masqueraded {
			out = Add(out, []netip.Prefix{e.Prefix.Masked()})
		}
	}
	return out
}

// Families reports which IP versions a rule applies to.
func (r Rule) Families() (v4, v6 bool) {
	for _, p := range []netip.Prefix{r.Source, r.NotSource, r.Destination, r.NotDest} {
		if p.IsValid() {
			return p.Addr().Is4(), p.Addr().Is6()
		}
	}
	if r.To.IsValid() {
		return r.To.Addr().Is4(), r.To.Addr().Is6()
	}
	return r.Reply != ReplyICMPv6, r.Reply != ReplyICMP && r.Reply != ReplyIGMP
}
