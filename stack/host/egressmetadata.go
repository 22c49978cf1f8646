package host

import (
	"net/netip"
	"slices"
)

const portDNS = 53

// metadata lists cloud metadata services outside the link-local ranges. They give the machine's credentials to any client.
var metadata = []netip.Prefix{
	netip.MustParsePrefix("fd00:ec2::/32"),          // AWS: metadata, and credentials of pods
	netip.MustParsePrefix("fd20:ce::254/128"),       // Google Cloud
	netip.MustParsePrefix("fd00:c1::a9fe:a9fe/128"), // Oracle Cloud
	netip.MustParsePrefix("fd00:42::42/128"),        // Scaleway
	netip.MustParsePrefix("fd00:a9fe:a9fe::1/128"),  // Akamai
	netip.MustParsePrefix("100.100.100.200/32"),     // Alibaba Cloud
	netip.MustParsePrefix("168.63.129.16/32"),       // Azure
	netip.MustParsePrefix("192.0.0.192/32"),         // Oracle Cloud Classic
}

// nat64 is the prefix whose addresses embed an IPv4 address in their last four bytes (RFC 6052).
var nat64 = netip.MustParsePrefix("64:ff9b::/96")

// givesCredentials reports whether a port may belong to a cloud's metadata service. DNS is exempt: some clouds serve it on that address.
func givesCredentials(a netip.Addr, port uint16) bool {
	return port != portDNS && slices.ContainsFunc(metadata, func(p netip.Prefix) bool { return p.Contains(a) })
}

// translated returns the IPv4 address that a NAT64 gateway would map a to, or else a.
func translated(a netip.Addr) netip.Addr {
	if !nat64.Contains(a) {
		return a
	}
	b := a.As16()
	return netip.AddrFrom4([4]byte(b[12:]))
}
