package runtime

import "net/netip"

// Service addresses are a part of IPv4's link-local ones (RFC 3927), away from those that clouds and node-local resolvers use.
// Each host has them for itself: at whichever of them a container asks, its own host answers, and nothing about them passes from
// host to host.
var (
	serviceRange   = netip.MustParsePrefix("169.254.64.0/18")
	serviceAddress = netip.MustParseAddr("169.254.64.53")
)

// ServiceRange is where service addresses are from.
func ServiceRange() netip.Prefix { return serviceRange }

// ServiceAddress is the one that containers are told, the same on every host. So it stays right for a container whose host begins
// anew under another name, and for one that moves. Containers that were made before Weave had it ask at others of the range.
func ServiceAddress() netip.Addr { return serviceAddress }

// HostServiceAddress is where programs of the host itself reach the daemon with the number slot: several daemons on one host share
// ServiceAddress, each for the containers on its own bridge.
func HostServiceAddress(slot int) netip.Addr {
	a := serviceAddress.As4()
	a[3] += byte(max(slot, 1))
	return netip.AddrFrom4(a)
}

// OutletSubnet is that of the way out which Podman's containers have beside a network of ours. It is next to Docker's (docker_gwbridge), and
// like that none of an engine's own pools.
func OutletSubnet() netip.Prefix { return outletSubnet }

var outletSubnet = netip.MustParsePrefix("10.63.224.0/20")
