package runtime

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
)

// Forwarding sends each connection to a port of the host to one of several targets.
type Forwarding struct {
	Proto   string         // "tcp" or "udp"
	At      netip.AddrPort // an unspecified address stands for all of the host's addresses of that IP version
	Targets []netip.AddrPort
}

// ForwardRules returns the rules that all forwarded ports share, in order; PortChains returns those of each port. Service addresses are
// excluded, because containers send DNS queries there. A connection that is forwarded back into its own subnet is masqueraded. Otherwise
// the reply would bypass the host, and the client would not recognize it.
//
// The ports at the host's own addresses, such as imports, are forwarded only for the clients that AddressRules admits.
func ForwardRules(bridge string, exposed []Exposure, own []HostAddress, sources []netip.Prefix, list []Forwarding) []Rule {
	if len(list) == 0 {
		return nil
	}
	var rules []Rule
	for _, subnet := range subnets(exposed, false) {
		rules = append(rules, Rule{
			Place: Postrouting, Label: "led within " + subnet.String(), Out: bridge, Source: subnet, Destination: subnet,
			DNATed: true, Verdict: Masquerade,
		})
	}
	for _, place := range []Place{Prerouting, Output} {
		rules = append(rules, Rule{Place: place, Label: "not of names", Destination: serviceRange, Verdict: Return})
	}
	for _, s := range sources {
		rules = append(rules, Rule{Place: Prerouting, Label: "by port from " + s.String(), Source: s, Verdict: ByPort})
	}
	for _, a := range own {
		rules = append(rules, Rule{Place: Prerouting, Label: "outside to " + a.Prefix.String(), NotIn: a.Device, Destination: a.Prefix, Verdict: Return})
	}
	return append(rules, Rule{Place: Prerouting, Label: "by port", Verdict: ByPort}, Rule{Place: Output, Label: "by port", Verdict: ByPort})
}

// PortChain holds the forwardings of one protocol and port. Each has a chain of its own, so that neither a change of one port nor
// a new connection has to go through the rules of the others.
type PortChain struct {
	Proto       string
	Port        uint16
	Forwardings []Forwarding // those with a specific address first
}

// PortChains groups forwardings by protocol and port. It leaves out targets of another family than the forwarded address.
func PortChains(list []Forwarding) []PortChain {
	type key struct {
		proto string
		port  uint16
	}
	chains := make([]PortChain, 0, len(list))
	index := make(map[key]int, len(list))
	for _, wildcard := range []bool{false, true} {
		for _, f := range list {
			if f.At.Addr().IsUnspecified() != wildcard {
				continue
			}
			if other := func(t netip.AddrPort) bool { return t.Addr().Is4() != f.At.Addr().Is4() }; slices.ContainsFunc(f.Targets, other) {
				f.Targets = slices.DeleteFunc(slices.Clone(f.Targets), other)
			}
			k := key{f.Proto, f.At.Port()}
			if _, ok := index[k]; !ok {
				index[k] = len(chains)
				chains = append(chains, PortChain{Proto: k.proto, Port: k.port})
			}
			c := &chains[index[k]]
			c.Forwardings = append(c.Forwardings, f)
		}
	}
	return chains
}

// Name returns PROTO-PORT-HASH. The hash covers addresses and targets, so chains with the same name have the same rules.
func (c PortChain) Name() string {
	text := make([]byte, 0, 256)
	for _, f := range c.Forwardings {
		text = f.At.AppendTo(append(text, ';'))
		for _, t := range f.Targets {
			text = t.AppendTo(append(text, ' '))
		}
	}
	sum := sha256.Sum256(text)
	return fmt.Sprintf("%s-%d-%x", c.Proto, c.Port, sum[:8])
}

// Len returns the number of the chain's rules.
func (c PortChain) Len() (n int) {
	for _, f := range c.Forwardings {
		n += len(f.Targets)
	}
	return n
}

var loopback4 = netip.MustParsePrefix("127.0.0.0/8")

// Rules returns the chain's rules, in order: one for each of the n targets of a forwarding. The first takes one connection in n, the second
// one in n-1 of the rest, and so on, so that all targets get the same share.
func (c PortChain) Rules() (rules []Rule) {
	for _, f := range c.Forwardings {
		r := Rule{Place: PerPort, Port: PortMatch{Proto: f.Proto, Port: f.At.Port()}, Verdict: DNAT}
		switch at := f.At.Addr(); {
		case !at.IsUnspecified():
			r.Destination = netip.PrefixFrom(at, at.BitLen())
		case at.Is4():
			r.Port.Local, r.NotDest = true, loopback4
		default:
			r.Port.Local, r.NotDest = true, netip.PrefixFrom(netip.IPv6Loopback(), 128)
		}
		for i, t := range f.Targets {
			r.To, r.Port.OneIn = t, len(f.Targets)-i
			r.Label = fmt.Sprintf("%s %v to %v (1 in %d)", f.Proto, f.At, t, r.Port.OneIn)
			rules = append(rules, sparingProxy(r))
		}
	}
	return rules
}

// VirtualService is an address that no interface has. A container's connections to it go to one of the targets.
type VirtualService struct {
	Address netip.Addr
	Targets []netip.Addr
}
