package netpolicy

import "net/netip"

// InUse returns the addresses that the cluster lists for pods that have not ended, in no particular order.
func (c *Core) InUse() []netip.Addr {
	var out []netip.Addr
	for _, p := range c.pods {
		if !p.ended {
			out = append(out, p.addrs...)
		}
	}
	return out
}
