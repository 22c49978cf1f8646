package server

import (
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/dns"
)

// typeHTTPS is the type that browsers ask for along with addresses (RFC 9460). An upstream NXDOMAIN for it would deny those too.
const typeHTTPS = 65

// resolveInNetwork answers the parsed query if it is for the addresses of NAME.NETWORK, and that network of the client has the name.
// Otherwise out is nil, and early reports whether the Index may still learn the name.
func (w *worker) resolveInNetwork(limit int) (out []byte, early bool) {
	cfg := &w.s.cfg
	if t := w.q.qtype; cfg.Networks == nil || t != dns.TypeA && t != dns.TypeAAAA && t != typeHTTPS {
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
		if cfg.Index.Shows(cfg.Domain, name, w.sees) {
			out, _ = w.resolve([]byte(name), limit)
		}
		if w.visible = was; out != nil {
			return out, false
		}
	}
	return nil, early
}
