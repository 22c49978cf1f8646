package names

import (
	"context"
	"net/netip"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
)

// Operations returns the operations that read the names and the name server's settings.
func (l *Server) Operations() []api.Handler {
	return []api.Handler{
		api.Value(api.ListNames, l.Entries),
		api.Value(api.GetDomain, l.Cfg.Domain.String),
		api.Value(api.GetNameServer, func() netip.AddrPort { return l.address }),
		api.Value(api.GetHostNameServer, func() netip.AddrPort { return l.host }),
	}
}

// Entries implements api.ListNames.
func (l *Server) Entries() []api.DNSEntry { return l.report().Entries }

// Describe adds the names to the host's description.
func (l *Server) Describe(_ context.Context, d *api.Description) {
	if d.Wants(api.WithContainers) {
		d.Names = l.Hosted()
	}
	if d.Wants(api.WithTopology) {
		d.DNS = l.report()
	}
}

// report returns the DNS part of the status.
func (l *Server) report() *api.DNS {
	d := &api.DNS{Domain: l.Cfg.Domain.String(), Upstream: []string{}, TTL: int(l.Cfg.TTL.Seconds()), Entries: []api.DNSEntry{}}
	if l.address.IsValid() {
		d.Address = l.address.String()
	}
	for _, at := range l.upstreams.Servers() {
		text := at.String()
		if at.Port() == config.PortDNS {
			text = at.Addr().String()
		}
		d.Upstream = append(d.Upstream, text)
	}
	for _, e := range l.index.Entries() {
		out := api.DNSEntry{
			Hostname: e.Name + ".", Origin: e.Origin.String(), ContainerID: e.OwnerID, Address: e.Addr.String(), Version: int(e.Version),
			Health: ShownHealth(e.Health),
		}
		if e.Dead {
			out.Tombstone = e.Died.Unix()
		}
		d.Entries = append(d.Entries, out)
	}
	return d
}
