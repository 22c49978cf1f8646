package names

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// A Registrar registers the names of containers, namespaces and the host.
type Registrar struct {
	Cfg       config.Config
	Records   *inventory.Records
	Residents *inventory.Residents
	Ports     *ports.Ports
	Bridge    *netlink.Host // nil without root
	Names     *Server       // nil if names are not served
	Health    *HealthMonitor
	Singles   *Claims
	Log       *slog.Logger
}

// Register registers an owner's names for its addresses. c is nil for a plain namespace or the host. A copy gets none. After an
// error the owner has no new name.
func (g *Registrar) Register(ctx context.Context, owner string, c *runtime.Container, names []string, list []netip.Prefix) error {
	had := g.Names.Records(owner)
	if c != nil && len(had) == 0 {
		defer g.Health.Begin(*c, g.checkIPv6)()
	}
	if g.Names == nil {
		g.noteUnnamed(c, names, list)
		return nil
	}
	defer g.Singles.Check()
	defer g.Singles.Unname(ctx, owner) // it may become a copy meanwhile
	if g.Singles.IsCopy(owner) {
		return nil
	}
	var records []dns.Record
	absent := g.absentIPv6(owner)
	for _, r := range g.recordsOf(owner, c, g.Names.Qualify(names)) {
		for _, p := range runtime.Remove(list, absent) {
			r.Addr = p.Addr()
			records = append(records, merged(r, had))
		}
	}
	g.Names.UnregisterNames(ctx, owner, absent)
	return g.Names.Add(ctx, g.withExtras(records, owner, runtime.Remove(list, absent)))
}

// noteInvalid makes a container's invalid name a problem, until the container is renamed.
func (g *Registrar) noteInvalid(c *runtime.Container, name string, why error) {
	if c == nil {
		g.Log.Warn("cannot register a name: it is not a valid DNS name", "err", why)
		return
	}
	id := c.ID
	was := c.Name
	g.repair(id, was, "does not get the name "+name+"; give it a name that is valid in DNS", why, func(context.Context) error {
		if r, _ := g.Records.Get(id); r.Name != was {
			return nil
		}
		return why
	})
}

// recordsOf returns a record without an address for each qualified name in the domain. The first has the container's host names.
func (g *Registrar) recordsOf(owner string, c *runtime.Container, names []string) (records []dns.Record) {
	for _, name := range names {
		if err := g.Cfg.Names.Domain.Check(name); err != nil { // it must not keep the container from starting
			g.noteInvalid(c, name, err)
		} else if g.Cfg.Names.Domain.Holds(dns.Canonical(name)) {
			records = append(records, dns.Record{Name: name, OwnerID: owner})
		}
	}
	if c == nil || len(records) == 0 {
		return records
	}
	r, _ := g.Records.Get(c.ID)
	own := g.ownName(*c, r)
	aliases := g.aliasesOf(*c, r)
	for i := range records {
		switch name := records[i].Name; {
		case g.Cfg.Names.Among(r.Added, name):
			records[i].Role = dns.Added
		case g.Cfg.Names.Same(own, name):
		case g.Cfg.Names.Among(names, own), g.Cfg.Names.Among(aliases, name): // the user may have chosen a name in place of its own
			records[i].Role = dns.Alias
		}
	}
	// A host name that is also a name must end with that name, after dns-remove or a rename.
	records[0].Hosts = slices.DeleteFunc(g.hostNames(*c, r), func(host string) bool { return g.Cfg.Names.Same(own, host) || g.Cfg.Names.Among(names, host) })
	return records
}

// merged returns r with what only an earlier registration of the same name and address knew.
func merged(r dns.Record, had []dns.Record) dns.Record {
	for _, was := range had {
		if was.Addr != r.Addr || !strings.EqualFold(was.Name, r.Name) {
			continue
		}
		if was.Role == dns.Added {
			r.Role = dns.Added
		}
		if len(r.Services) == 0 {
			r.Services = was.Services
		}
		if len(r.Hosts) < len(was.Hosts) { // not every caller knows the host name
			r.Hosts = was.Hosts
		}
	}
	return r
}

// Stop unregisters the names of a container that has exited. Names from a plugin are removed with their ports instead, because on a
// restart an engine may set up the new ports before it reports the exit.
func (g *Registrar) Stop(ctx context.Context, id string) {
	if !g.Ports.Uses(id, ports.Plugin) {
		g.Names.UnregisterAll(ctx, id)
		g.Health.Forget(id)
	}
}

// Alive reports whether the names of an owner ID are still valid. Those of a container or namespace are valid while it is attached. Those of
// other owners are always valid.
func (g *Registrar) Alive(owner string) bool {
	if !runtime.IsEngineID(owner) && !strings.HasPrefix(owner, "net:[") {
		return true
	}
	if r, recorded := g.Records.Get(owner); recorded {
		owner = r.Owner
	}
	return g.Ports.Has(owner) || g.Residents.OwnerOf(owner) != ""
}

// Uses reports whether a container with the record r is to get its answers from weave.
func (g *Registrar) Uses(c runtime.Container, r inventory.Record) bool {
	return !r.WithoutDNS && !g.Cfg.Engines.WithoutDNS && !runtime.KeepsResolvers(c.Labels) &&
		!slices.ContainsFunc(g.Ports.Of(c.ID), func(p ports.Port) bool { return !p.Endpoint.Driver.HasNames() })
}

// NameServer returns the address of the name server for containers; it is invalid if names are not served.
func (g *Registrar) NameServer() netip.Addr {
	if g.Names == nil || g.Cfg.Engines.WithoutDNS {
		return netip.Addr{}
	}
	_, at := g.Names.NameServer()
	return at.Addr()
}

// Serves reports whether a container is to get its answers from weave, and weave serves names.
func (g *Registrar) Serves(c runtime.Container) bool {
	r, _ := g.Records.Get(c.ID)
	return g.NameServer().IsValid() && g.Uses(c, r)
}
