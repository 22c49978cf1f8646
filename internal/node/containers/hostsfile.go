package containers

import (
	"net/netip"

	"weave.example/weave/internal/node/hook"
	"weave.example/weave/runtime"
)

// rewriteHosts updates a container's /etc/hosts if the record asks for it. A failure is only logged: it must not keep the container off the
// network.
func (cs *Containers) rewriteHosts(c runtime.Container, r record) {
	if !r.RewriteHosts || c.HostsPath == "" {
		return
	}
	h := runtime.Hosts{Hostname: c.Hostname, Domain: c.Domain, Addresses: addrsOf(cs.Cfg.Addresses.Dual(r.Places.Addresses())), Extra: r.ExtraHosts}
	if err := hook.WriteHosts(c.HostsPath, h); err != nil {
		cs.Log.Warn("a container's /etc/hosts was not written", "container", c.Name, "file", c.HostsPath, "err", err)
	}
}

// addrsOf returns the addresses of the prefixes.
func addrsOf(list []netip.Prefix) []netip.Addr {
	out := make([]netip.Addr, 0, len(list))
	for _, p := range list {
		out = append(out, p.Addr())
	}
	return out
}
