package server

import (
	"bytes"
	"net/netip"
	"slices"

	"weave.example/weave/dns"
)

// resolveShortNearest answers the parsed query if it is for the addresses of nearest.LABEL, and the client sees that label in the domain.
// Otherwise out is nil, and early reports whether the Index may still learn the name.
func (w *worker) resolveShortNearest(limit int) (out []byte, early bool) {
	label, ok := bytes.CutPrefix(w.q.name, []byte(dns.NearestPrefix))
	if !ok || !aboutAddresses(w.q.qtype) || bytes.IndexByte(label, '.') >= 0 || w.fronted {
		return nil, false
	}
	name, nearest := w.s.cfg.Index.CutNearest(w.s.cfg.Domain, w.q.name, w.sees)
	if !nearest {
		return nil, !w.s.known()
	}
	return w.answer(name, true, limit)
}

// nearest narrows an answer to the fit holders on this host that the client sees. It reports false if there are none. Addresses are valid
// until the next call, and need no allocation once the worker's buffer has grown.
func (w *worker) nearest(a dns.Answer, qtype uint16) (near dns.Answer, ok bool) {
	if a.Verdict != dns.Answered || w.s.cfg.Local == nil {
		return a, false
	}
	if len(a.Targets) > 0 {
		a.Targets = w.nearestTargets(a)
		return a, len(a.Targets) > 0
	}
	size := addrLen(qtype)
	w.near = w.near[:0]
	for _, o := range a.Holders.Entries {
		if !w.isNear(a.Holders, o) {
			continue
		}
		ok = true // in either family, or the client would get a distant holder by asking for both
		if o.Addr.BitLen() == 8*size && !anyOf(w.near, size, func(had netip.Addr) bool { return had == o.Addr }) {
			long := o.Addr.As16()
			w.near = append(w.near, long[len(long)-size:]...)
		}
	}
	if len(w.near) == 0 {
		return dns.Answer{Verdict: dns.Nothing}, ok
	}
	return dns.Answer{Verdict: dns.Answered, Addrs: w.near}, true
}

// nearestTargets returns the targets of an answer that are near. Their names get the prefix, because replicas share them and most clients
// look them up.
func (w *worker) nearestTargets(a dns.Answer) (near []dns.Target) {
	for _, t := range a.Targets {
		if !slices.ContainsFunc(a.Holders.Entries, func(o dns.Owned) bool { return o.Addr == t.Addr && w.isNear(a.Holders, o) }) {
			continue
		}
		name := dns.NearestPrefix + t.Name
		if _, ok := w.s.cfg.Index.CutNearest(w.s.cfg.Domain, []byte(dns.Canonical(name)), w.sees); ok && len(name) <= dns.MaxName {
			t.Name = name
		}
		near = append(near, t)
	}
	return near
}

// isNear reports whether one of a name's entries is on this host, fit and visible.
func (w *worker) isNear(holders *dns.Set, o dns.Owned) bool {
	return o.Health == "" && w.s.cfg.Local(o) && !holders.Unfit(o.Addr) && w.sees(o.Addr)
}
