package names

import (
	"net/netip"
	"slices"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
)

// isLocal implements server.Config.Local. An address from `weave dns-add ADDRESS` is where its other holders are, whichever host has added it.
func (l *Server) isLocal(o dns.Owned) bool {
	if o.OwnerID != api.Extern {
		return o.Origin == l.Name
	}
	return l.hasLocalHolder(o.Addr)
}

func (l *Server) hasLocalHolder(a netip.Addr) bool {
	for o := range l.index.At(a) {
		if o.OwnerID != api.Extern && o.Origin == l.Name {
			return true
		}
	}
	return false
}

// Nearest returns the addresses that have a fit holder on this host under one of some names, or all addresses if there are none.
func (l *Server) Nearest(names []string, addrs []netip.Addr) []netip.Addr {
	var near []netip.Addr
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		set := l.setOf(name)
		if set == nil {
			continue
		}
		for _, o := range set.Entries {
			if o.Health == "" && l.isLocal(o) && !set.Unfit(o.Addr) && slices.Contains(addrs, o.Addr) && !slices.Contains(near, o.Addr) {
				near = append(near, o.Addr)
			}
		}
	}
	if near == nil {
		return addrs
	}
	return near
}
