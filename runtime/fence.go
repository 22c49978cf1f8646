package runtime

import "net/netip"

// A Fence restricts the connections that a namespace makes to addresses outside weave's networks. It stands in that namespace, because an
// engine's own interfaces pass no bridge of weave. A connection must pass both lists of rules. In each, the first match decides, and a
// connection without one passes. Replies and DNS always pass.
type Fence struct {
	Inside []netip.Prefix // the subnets of its networks, to which no rule applies
	Links  []string       // weave's interfaces
	Label  []FenceRule    // apply on all interfaces
	Policy []FenceRule    // do not apply on the Links, behind which the whole policy does
}

// A FenceRule is a rule of a Fence. Its protocols and ports are as in a PolicyRule.
type FenceRule struct {
	Allow  bool
	To     []netip.Prefix
	Protos []uint8
	Ports  []PortRange
}

// Open reports whether the fence restricts nothing.
func (f Fence) Open() bool { return len(f.Label)+len(f.Policy) == 0 }
