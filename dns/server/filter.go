package server

import (
	"net/netip"
	"slices"

	"weave.example/weave/dns"
)

// filter removes the addresses that the client may not see from an answer. It allocates only if it removes one.
func (w *worker) filter(a dns.Answer, qtype uint16) dns.Answer {
	client, sees := w.client, w.visible
	if sees == nil {
		sees = w.s.cfg.Visible
	}
	if sees == nil || a.Verdict != dns.Answered {
		return a
	}
	hidden := func(t dns.Target) bool { return !sees(client, t.Addr) }
	if slices.ContainsFunc(a.Targets, hidden) {
		if a.Targets = slices.DeleteFunc(slices.Clone(a.Targets), hidden); len(a.Targets) == 0 {
			return dns.Answer{Verdict: dns.Unknown}
		}
	}
	size := addrLen(qtype)
	var kept []byte
	for i := 0; i+size <= len(a.Addrs); i += size {
		one, _ := netip.AddrFromSlice(a.Addrs[i : i+size])
		switch visible := sees(client, one); {
		case visible && kept != nil:
			kept = append(kept, a.Addrs[i:i+size]...)
		case !visible && kept == nil:
			kept = append(make([]byte, 0, len(a.Addrs)), a.Addrs[:i]...)
		}
	}
	switch {
	case kept == nil:
		return a
	case len(kept) == 0:
		return dns.Answer{Verdict: dns.Unknown}
	}
	a.Addrs = kept
	return a
}
