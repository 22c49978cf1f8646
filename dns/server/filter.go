package server

import (
	"net/netip"
	"slices"

	"weave.example/weave/dns"
)

// filter removes from an answer the addresses that the client may not see, and those of unfit holders if it sees a fit one. For addresses
// it allocates only if it hides one.
func (w *worker) filter(a dns.Answer, qtype uint16) dns.Answer {
	if a.Verdict != dns.Answered {
		return a
	}
	if len(a.Targets) > 0 {
		a.Targets = w.targets(a.Targets)
	}
	if fit := a.Fit; fit != nil && !w.isUnfit(a, qtype) && (anyOf(fit.V4, 4, w.sees) || anyOf(fit.V6, 16, w.sees)) {
		// A fit holder in the other family counts too, or the client would get an unfit one by asking for both.
		if a.Addrs = w.seen(fit.Of(qtype), addrLen(qtype)); len(a.Addrs) == 0 {
			return dns.Answer{Verdict: dns.Nothing}
		}
		return a
	}
	if a.Addrs = w.seen(a.Addrs, addrLen(qtype)); len(a.Addrs) == 0 && len(a.Targets) == 0 && a.Pointer == "" {
		return dns.Answer{Verdict: dns.Unknown}
	}
	return a
}

// isUnfit reports whether the client is one of an answer's unfit holders. Such a replica must find itself and the others. Behind a Front,
// dns.Index.Meaning decides that from all of the client's addresses.
func (w *worker) isUnfit(a dns.Answer, qtype uint16) bool {
	isClient := func(one netip.Addr) bool { return one == w.client }
	return anyOf(a.Addrs, addrLen(qtype), isClient) && !anyOf(a.Fit.Of(qtype), addrLen(qtype), isClient)
}

// displace hides the displaced addresses of a name until the next call. holders may be nil.
func (w *worker) displace(holders *dns.Set) {
	w.displaced = nil
	if holders == nil || w.fronted || w.s.cfg.Displaced == nil {
		return
	}
	if w.seesFunc == nil {
		w.seesFunc = w.sees
	}
	w.displaced = w.s.cfg.Displaced(w.client, holders, w.seesFunc)
}

// sees reports whether the client may see an address.
func (w *worker) sees(a netip.Addr) bool {
	visible := w.visible
	if visible == nil {
		visible = w.s.cfg.Visible
	}
	return (visible == nil || visible(w.client, a)) && !slices.Contains(w.displaced, a)
}

// anyOf reports whether f holds for one of the concatenated addresses of size bytes.
func anyOf(addrs []byte, size int, f func(netip.Addr) bool) bool {
	for i := 0; i+size <= len(addrs); i += size {
		if one, _ := netip.AddrFromSlice(addrs[i : i+size]); f(one) {
			return true
		}
	}
	return false
}

// seen returns those of the concatenated addresses of size bytes that the client may see.
func (w *worker) seen(addrs []byte, size int) []byte {
	if w.visible == nil && w.s.cfg.Visible == nil && w.displaced == nil {
		return addrs
	}
	var kept []byte
	for i := 0; i+size <= len(addrs); i += size {
		one, _ := netip.AddrFromSlice(addrs[i : i+size])
		switch visible := w.sees(one); {
		case visible && kept != nil:
			kept = append(kept, addrs[i:i+size]...)
		case !visible && kept == nil:
			kept = append(make([]byte, 0, len(addrs)), addrs[:i]...)
		}
	}
	if kept == nil {
		return addrs
	}
	return kept
}

// targets returns the fit targets that the client may see, or else all that it may see.
func (w *worker) targets(all []dns.Target) []dns.Target {
	seen := slices.DeleteFunc(slices.Clone(all), func(t dns.Target) bool { return !w.sees(t.Addr) })
	if !slices.ContainsFunc(seen, func(t dns.Target) bool { return !t.Unfit }) {
		return seen
	}
	return slices.DeleteFunc(seen, func(t dns.Target) bool { return t.Unfit })
}
