package mesh

import (
	"fmt"
	"net/netip"
	"slices"
)

// sharedRanges are the ranges that are not routed on the internet, besides those of netip.Addr.IsPrivate.
var sharedRanges = []netip.Prefix{
	netip.MustParsePrefix("100.64.0.0/10"), // carrier-grade NAT (RFC 6598)
	netip.MustParsePrefix("198.18.0.0/15"), // benchmarking (RFC 2544)
	netip.MustParsePrefix("192.0.2.0/24"),  // documentation, like the following (RFC 5737, RFC 3849)
	netip.MustParsePrefix("198.51.100.0/24"),
	netip.MustParsePrefix("203.0.113.0/24"),
	netip.MustParsePrefix("2001:db8::/32"),
}

// isPublic reports whether an address may be reachable from the internet.
func isPublic(a netip.Addr) bool {
	return addressOfHost(a) && !a.IsPrivate() && !slices.ContainsFunc(sharedRanges, func(p netip.Prefix) bool { return p.Contains(a) })
}

// Openness returns a warning if strangers can join the network, or "" if they cannot, as far as is known.
func (s *Secrets) Openness() string {
	if s.sessions.Sealed() {
		return ""
	}
	for _, text := range s.host.Candidates() {
		if at, err := netip.ParseAddrPort(text); err == nil && isPublic(at.Addr()) {
			return fmt.Sprintf("this network has no password: whoever reaches %s can join it. 'weave invite' gives it one", at)
		}
	}
	return ""
}
