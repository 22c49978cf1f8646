package names

import (
	"context"
	"net/netip"
	"slices"

	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

// noteUnnamed saves the arguments of Register in a container's record.
func (g *Registrar) noteUnnamed(c *runtime.Container, names []string, list []netip.Prefix) {
	if c == nil {
		return
	}
	r, known := g.Records.Get(c.ID)
	if !known || r.WithoutDNS || g.Cfg.Engines.WithoutDNS {
		return
	}
	u := inventory.Unnamed{Hostname: c.Hostname, Domain: c.Domain, Aliases: c.Aliases, Addresses: list}
	if slices.Equal(list, g.Cfg.Addresses.Dual(r.Places.Addresses())) {
		request, _ := runtime.RequestOf(*c, false)
		u.Addresses = nil
		u.Named = slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(request.Names, name) })
	}
	r.Unnamed = append(slices.DeleteFunc(r.Unnamed, func(was inventory.Unnamed) bool {
		return slices.Equal(was.Addresses, u.Addresses) || was.Addresses != nil && len(g.stillHeld(r, was.Addresses)) == 0
	}), u)
	g.Records.Put(c.ID, r)
}

// stillHeld returns those of the addresses that a container's ports have.
func (g *Registrar) stillHeld(r inventory.Record, list []netip.Prefix) []netip.Prefix {
	return runtime.Remove(list, runtime.Remove(list, ports.AddressesOf(g.Ports.Of(r.Owner))))
}

// CatchUp gives names to the containers that were attached while names were off. One that is not running gets them at its next start.
func (g *Registrar) CatchUp(ctx context.Context) {
	if g.Names == nil {
		return
	}
	for _, id := range g.Records.IDs() {
		if err := g.nameContainer(ctx, id); err != nil && ctx.Err() == nil {
			again := func(ctx context.Context) error { return g.nameHeld(ctx, id) }
			g.repair(id, g.Records.Container(id).Name, "has no names, since it was attached under --no-dns", err, again)
		}
	}
}

// nameContainer does the work of CatchUp for one container.
func (g *Registrar) nameContainer(ctx context.Context, id string) error {
	release, err := g.Records.Hold(ctx, id)
	if err != nil {
		return err
	}
	defer release()
	return g.nameHeld(ctx, id)
}

// nameHeld is like nameContainer, for a caller that holds the container.
func (g *Registrar) nameHeld(ctx context.Context, id string) error {
	r, _ := g.Records.Get(id)
	if len(r.Unnamed) == 0 {
		return nil
	}
	for _, u := range r.Unnamed {
		c := runtime.Container{
			ID: id, Name: r.Name, Engine: r.Engine, Labels: r.Labels, Hostname: u.Hostname, Domain: u.Domain, Aliases: u.Aliases,
			Health: g.Health.Last(id),
		}
		names := g.Of(c)
		list := u.Addresses
		if list == nil {
			if !u.Named {
				r.Add(nil, names)
			}
			names = r.Names
			list = g.Cfg.Addresses.Dual(r.Places.Addresses())
		}
		list = g.stillHeld(r, list)
		if len(list) > 0 {
			if err := g.Register(ctx, id, &c, names, list); err != nil {
				return err
			}
		}
	}
	r.Unnamed = nil
	g.Records.Put(id, r)
	return nil
}
