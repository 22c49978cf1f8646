package policy

import "net/netip"

// readAllowed adds the allowed addresses of a message to an endpoint, and drops their repetitions among its own. It reports
// whether they are valid.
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
