package names

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

// Add does the work of api.AddName for the request's target.
func (g *Registrar) Add(ctx context.Context, p inventory.Location, req api.NameRequest) (api.Warnings, error) {
	addrs := req.Addrs
	if len(addrs) == 0 {
		list := g.Ports.Of(p.Owner)
		if len(list) == 0 {
			return nil, api.Invalid(fmt.Sprintf("%s is not attached: give the addresses that the name is for", req.Target))
		}
		addrs = ports.Addrs(runtime.Remove(ports.AddressesOf(list), g.absentIPv6(p.Owner)))
	}
	like := dns.Record{OwnerID: p.NameOwner, Role: dns.Added}
	for _, s := range req.Services {
		like.Services = append(like.Services, dns.Service(s))
	}
	if err := g.Singles.Refusal(p.NameOwner); err != nil {
		return nil, err
	}
	names := []string{g.Cfg.Names.Domain.Qualify(req.Name)}
	warnings, err := g.give(ctx, p, names[0], req.Move)
	if err != nil {
		return nil, err
	}
	had := g.Names.Records(p.NameOwner)
	if req.Name == "" {
		names = g.defaultNames(p, req.Target)
		like.Role = dns.Own
	}
	var records []dns.Record
	switch {
	case p.Container != nil: // its host names stay
		records = recordsFor(names, addrs, like, had)
	case len(names) > 0 || p.NameOwner == api.Extern:
		records = recordsFor(names, addrs, like, nil)
	default:
		records = extended(had, req.Addrs, like.Services)
	}
	if len(records) == 0 {
		return api.Warnings{req.Target + " has no name of its own to add; give one with -h"}, nil
	}
	if err := g.Names.Add(ctx, records); err != nil {
		return nil, err
	}
	return append(warnings, g.inAll(p, req)...), g.keepAdded(ctx, p, names, like, req.Addrs)
}

// give refuses to give a container a single name of another, or moves that name.
func (g *Registrar) give(ctx context.Context, p inventory.Location, name string, move bool) (warnings []string, _ error) {
	c := cmp.Or(p.Container, new(g.Records.Container(p.NameOwner)))
	_, invalid := dns.ParseDomain(name)
	switch {
	case c.Name != "" && invalid == nil && g.Cfg.Names.Domain.Holds(dns.Canonical(name)):
		return g.Singles.Give(ctx, *c, p.Owner, g.Names.Short(name), move)
	case move:
		return nil, api.Invalid("--move takes a container, and with -h a name such as db." + string(g.Cfg.Names.Domain))
	}
	return nil, nil
}

// defaultNames returns the names that Add takes if it is given none: a container's own name, or else the target's host name.
func (g *Registrar) defaultNames(p inventory.Location, target string) []string {
	if c := p.Container; c != nil {
		r, _ := g.Records.Get(c.ID)
		return g.Names.Qualify([]string{g.ownName(*c, r)})
	}
	return HostName(target)
}

// recordsFor returns a record like one for each name and address, merged with the earlier ones.
func recordsFor(names []string, addrs []netip.Addr, like dns.Record, had []dns.Record) (records []dns.Record) {
	for _, like.Name = range names {
		for _, a := range addrs {
			like.Addr = a.Unmap()
			r := merged(like, had)
			r.Services = like.Services
			records = append(records, r)
		}
	}
	return records
}

// extended returns a namespace's records with services, or for other addresses. Without addresses each name keeps its own. It returns nil
// if there is nothing to add.
func extended(had []dns.Record, addrs []netip.Addr, services []dns.Service) (records []dns.Record) {
	for _, r := range had {
		r.Services = services
		if len(addrs) == 0 && len(services) > 0 {
			records = append(records, r)
		}
		for _, a := range addrs {
			r.Addr = a.Unmap()
			if !slices.ContainsFunc(records, func(o dns.Record) bool { return o.Name == r.Name && o.Addr == r.Addr }) {
				records = append(records, r)
			}
		}
	}
	return records
}

// Remove does the work of api.RemoveName for the request's target. The zero Location stands for all owners.
func (g *Registrar) Remove(ctx context.Context, p inventory.Location, req api.NameRequest) (warnings api.Warnings, _ error) {
	owner := p.NameOwner
	name := req.Name
	if name != "" {
		name = g.Cfg.Names.Domain.Qualify(name)
	}
	warnings = g.inAll(p, req)
	had := g.Names.Registered(owner)
	forgotten, err := g.forgetAdded(ctx, owner, name, req.Addrs)
	if err != nil {
		return nil, err
	}
	addrs := req.Addrs
	if len(addrs) == 0 {
		if err := g.Singles.Waive(ctx, owner, g.Names.Short(name)); err != nil {
			return nil, err
		}
		addrs = []netip.Addr{{}} // it matches all
	}
	for _, a := range addrs {
		a = a.Unmap()
		if !forgotten && !slices.ContainsFunc(had, func(r dns.Record) bool {
			return (name == "" || g.Cfg.Names.Same(r.Name, name)) && r.Addr == cmp.Or(a, r.Addr)
		}) {
			warnings = append(warnings, noName(req, a))
		}
		if err := g.Names.Unregister(ctx, owner, name, a); err != nil {
			return nil, err
		}
	}
	return warnings, nil
}

// noName returns the warning of Remove for an address, which may be invalid.
func noName(req api.NameRequest, a netip.Addr) string {
	text := strings.TrimSpace("this host has registered no name " + req.Name)
	if req.Target != "" && req.Target != api.Extern {
		text += " of " + req.Target
	}
	if a.IsValid() {
		text += " for " + a.String()
	}
	return text + "; 'weave status dns' lists the names with their hosts"
}

// keepAdded saves what dns-add gave a container for its next start. like has the role and the services. Without addrs the names are for all
// its addresses.
func (g *Registrar) keepAdded(ctx context.Context, p inventory.Location, names []string, like dns.Record, addrs []netip.Addr) error {
	release, err := g.Records.Hold(ctx, p.NameOwner)
	if err != nil {
		return err
	}
	defer release()
	r, known := g.Records.Get(p.NameOwner)
	if c := p.Container; !known && c != nil {
		r = inventory.Record{Engine: c.Engine, Name: c.Name, Labels: c.Labels, Owner: c.ID}
	} else if !known {
		return nil
	}
	if len(addrs) == 0 && len(names) > 0 {
		r.Add(nil, names)
		if like.Role == dns.Added && !g.Cfg.Names.Among(r.Added, names[0]) {
			r.Added = append(r.Added, names[0])
		}
		addrs = []netip.Addr{{}}
	}
	own := ports.Addrs(ports.AddressesOf(g.Ports.Of(p.Owner)))
	for _, name := range names {
		for _, a := range addrs {
			a = a.Unmap()
			r.Extras = slices.DeleteFunc(r.Extras, func(x inventory.Extra) bool { return x.Addr == a && g.Cfg.Names.Same(x.Name, name) })
			if a.IsValid() || len(like.Services) > 0 {
				r.Extras = append(r.Extras, inventory.Extra{
					Name: name, Addr: a, Foreign: a.IsValid() && !slices.Contains(own, a), Role: like.Role, Services: like.Services,
				})
			}
		}
	}
	g.Records.Put(p.NameOwner, r)
	return nil
}

// forgetAdded deletes what dns-remove matches from the records. An empty owner, name or list of addresses matches everything. It
// reports whether a record has changed.
func (g *Registrar) forgetAdded(ctx context.Context, owner, name string, addrs []netip.Addr) (changed bool, _ error) {
	ids := []string{owner}
	if owner == "" {
		ids = g.Records.IDs()
	}
	matches := func(had string) bool { return name == "" || g.Cfg.Names.Same(had, name) }
	forget := func(r *inventory.Record) bool {
		before := len(r.Names) + len(r.Added) + len(r.Extras)
		if len(addrs) == 0 {
			r.Names = slices.DeleteFunc(r.Names, func(had string) bool { return matches(had) && (owner != "" || slices.Contains(r.Added, had)) })
			r.Added = slices.DeleteFunc(r.Added, matches)
		}
		r.Extras = slices.DeleteFunc(r.Extras, func(x inventory.Extra) bool {
			return matches(x.Name) && (len(addrs) == 0 || slices.ContainsFunc(addrs, func(a netip.Addr) bool { return a.Unmap() == x.Addr }))
		})
		return len(r.Names)+len(r.Added)+len(r.Extras) < before
	}
	for _, id := range ids {
		if r, _ := g.Records.Get(id); !forget(&r) { // do not wait for other containers
			continue
		}
		release, err := g.Records.Hold(ctx, id)
		if err != nil {
			return changed, err
		}
		if r, _ := g.Records.Get(id); forget(&r) {
			g.Records.Put(id, r)
			changed = true
		}
		release()
	}
	return changed, nil
}

// inAll returns the warning of Unconfined for dns-add and dns-remove.
func (g *Registrar) inAll(p inventory.Location, req api.NameRequest) []string {
	if len(req.Addrs) > 0 || len(g.Ports.Of(p.Owner)) < 2 {
		return nil
	}
	return p.Unconfined("changes its names in all its networks, unless you give addresses")
}

// RegisterExtras registers those of a container's extras that do not depend on its addresses.
func (g *Registrar) RegisterExtras(ctx context.Context, id string) error {
	if g.Names == nil {
		return nil
	}
	return g.Names.Add(ctx, g.withExtras(nil, id, nil))
}

// withExtras adds a container's extras to its new records: those for the addresses in list, and those for foreign ones.
func (g *Registrar) withExtras(all []dns.Record, id string, list []netip.Prefix) []dns.Record {
	r, _ := g.Records.Get(id)
	if len(r.Extras) == 0 {
		return all
	}
	had := slices.Concat(all, g.Names.Records(id))
	for _, x := range r.Extras {
		addrs := []netip.Addr{x.Addr}
		if !x.Foreign {
			addrs = slices.DeleteFunc(ports.Addrs(list), func(a netip.Addr) bool { return a != cmp.Or(x.Addr, a) })
		}
		for _, a := range addrs {
			all = slices.DeleteFunc(all, func(o dns.Record) bool { return o.Addr == a && strings.EqualFold(o.Name, x.Name) })
			all = append(all, merged(dns.Record{Name: x.Name, OwnerID: id, Addr: a, Role: x.Role, Services: x.Services}, had))
		}
	}
	return all
}
