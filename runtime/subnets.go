package runtime

import (
	"fmt"
	"net/netip"
)

// special lists the ranges whose addresses do not work as those of a network's containers (RFC 6890).
var special = []struct {
	netip.Prefix
	purpose string
}{
	{netip.MustParsePrefix("0.0.0.0/8"), "hosts without an address"},
	{netip.MustParsePrefix("127.0.0.0/8"), "loopback"},
	{serviceRange, "weave's name server"},
	{netip.MustParsePrefix("224.0.0.0/4"), "multicast"},
	{netip.MustParsePrefix("::/8"), "loopback and IPv4"},
	{netip.MustParsePrefix("fe80::/10"), "link-local addresses"},
	{netip.MustParsePrefix("ff00::/8"), "multicast"},
}

// Any reports whether the subnet stands for any subnet of its size, as 0.0.0.0/24 and ::/64 do.
func (s NetworkSubnet) Any() bool { return s.Prefix.Addr().IsUnspecified() }

// check returns an error for users if a new network cannot have the subnet.
func (s NetworkSubnet) check() error {
	longest, example := 30, 24
	if s.Prefix.Addr().Is6() {
		longest, example = 126, 64
	}
	switch bits := s.Prefix.Bits(); {
	case bits < shortestNetwork || bits > longest:
		return fmt.Errorf("the subnet %s has the wrong size: choose a prefix of %d to %d bits, such as /%d", s.Prefix, shortestNetwork, longest, example)
	case s.Any() && (s.Range.IsValid() || s.Gateway.IsValid()):
		return fmt.Errorf("%s stands for any subnet of that size: name a subnet, or leave out --ip-range and --gateway", s.Prefix)
	case s.Any():
		return nil
	}
	for _, r := range special {
		if r.Overlaps(s.Prefix) {
			return fmt.Errorf("the subnet %s overlaps %s, which is reserved for %s: choose another one, or leave out --subnet", s.Prefix, r.Prefix, r.purpose)
		}
	}
	return nil
}

// Allocator describes how an engine chooses subnets by itself.
type Allocator struct {
	Pools      []SubnetPool // for IPv4, in the order of use
	AnySize    bool         // the engine knows that 0.0.0.0/24 means any subnet of that size
	Configured bool         // the administrator has set Pools
}

// SubnetPool is a range that an engine splits into subnets with the prefix length Bits.
type SubnetPool struct {
	Base netip.Prefix
	Bits int
}

// GatewaySubnet returns the usual subnet for docker_gwbridge, which carries containers' outbound traffic; see HostSubnets. Docker would take
// the next one of its pools, which another host may use for a separate network. It is the last subnet of the catalogue's default pool.
func GatewaySubnet() netip.Prefix { return netip.MustParsePrefix("10.63.240.0/20") }

// InSubnet returns the first address of list that has the subnet of p, or the zero Prefix.
func InSubnet(list []netip.Prefix, p netip.Prefix) netip.Prefix {
	for _, had := range list {
		if had.Masked() == p.Masked() {
			return had
		}
	}
	return netip.Prefix{}
}
