package policy

import (
	"net/netip"
	"slices"
)

// withSingles returns an endpoint whose addresses end with the single ones that it is allowed, as far as there is room. The policy of
// release 0.5.0 then has them in the endpoint's groups. Their links are those of the addresses in the same subnets, or else the first.
func (e Endpoint) withSingles() Endpoint {
	own := e
	e.Addrs = slices.Clip(e.Addrs)
	e.Links = slices.Clip(e.Links)
	for _, p := range e.Allowed {
		if !p.IsSingleIP() || len(e.Addrs) >= MaxAddrs {
			continue
		}
		e.Addrs = append(e.Addrs, p.Addr())
		if len(own.Links) == 0 {
			continue
		}
		link := Link{Segment: own.Links[0].Segment, Bits: uint8(p.Bits())}
		for i, l := range own.Links {
			if netip.PrefixFrom(own.Addrs[i], int(l.Bits)).Contains(p.Addr()) {
				link = l
			}
		}
		e.Links = append(e.Links, link)
	}
	return e
}

// readAllowed adds the allowed addresses of a message to an endpoint, and undoes withSingles. It reports whether they are valid.
func (e *Endpoint) readAllowed(w *WireEndpoint) bool {
	if len(w.Allowed) > 2*MaxAllowed || uint64(w.RepeatedAddresses) > uint64(len(e.Addrs)) {
		return false
	}
	own := len(e.Addrs) - int(w.RepeatedAddresses)
	e.Addrs = atMost(e.Addrs, own)
	e.Links = atMost(e.Links, own)
	for _, text := range w.Allowed {
		p, err := netip.ParsePrefix(text)
		if err != nil || p != p.Masked() || p.Addr().Is4In6() {
			return false
		}
		e.Allowed = append(e.Allowed, p)
	}
	return true
}
