package names

import (
	"net/netip"

	"weave.example/weave/dns"
)

var _ dns.NetworkedAsker = asker{}

// NetworkOf implements dns.NetworkedAsker.
func (c asker) NetworkOf(a netip.Addr) string {
	for _, p := range c.ports() {
		if p.Segment != 0 && c.Names.Shows(p.Segment, netip.Addr{}, a) {
			return c.Networks.Of(p.Segment, p.Endpoint).Name
		}
	}
	return ""
}
