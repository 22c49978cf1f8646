package server

import (
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/dns"
)

// typeHTTPS is the type that browsers ask for along with addresses (RFC 9460). An upstream NXDOMAIN for it would deny those too.
const typeHTTPS = 65

// aboutAddresses reports whether clients use a type of query to connect to a name.
func aboutAddresses(qtype uint16) bool {
	return qtype == dns.TypeA || qtype == dns.TypeAAAA || qtype == typeHTTPS
}

// resolveOutsideDomain answers the parsed query if its name is weave's although it has a dot and lacks the domain. Its results are those of
// resolveInNetwork.
func (w *worker) resolveOutsideDomain(limit int) (out []byte, early bool) {
	out, early = w.resolveInNetwork(limit)
	if out != nil || early {
		return out, early
	}
	return w.resolveShortNearest(limit)
}

// resolveInNetwork answers the parsed query if it is for the addresses of NAME.NETWORK, and that network of the client has the name.
// Otherwise out is nil, and early reports whether the Index may still learn the name.
func (w *worker) resolveInNetwork(limit int) (out []byte, early bool) {
	cfg := &w.s.cfg
	if cfg.Networks == nil || !aboutAddresses(w.q.qtype) {
		return nil, false
	}
	for network, subnets := range cfg.Networks(w.client) {
		name, ok := strings.CutSuffix(string(w.q.name), "."+network)
		if !ok || cfg.Domain.Holds(string(w.q.name)) {
			continue
		}
		early = !w.s.known()
		name += "." + string(cfg.Domain)
		was := w.visible
		w.visible = func(client, a netip.Addr) bool {
			return slices.ContainsFunc(subnets, func(p netip.Prefix) bool { return p.Contains(a) }) && (cfg.Visible == nil || cfg.Visible(client, a))
		}
		rest, nearest := cfg.Index.CutNearest(cfg.Domain, []byte(name), w.sees)
		if nearest || cfg.Index.Shows(cfg.Domain, name, w.sees) {
			out, _ = w.answer(rest, nearest, limit)
		}
		if w.visible = was; out != nil {
			return out, false
		}
	}
	return nil, early
}
