package containers

import (
	"cmp"
	"context"
	"net/netip"
	"slices"

	"weave.example/weave/runtime"
)

// unnamed is a registration that had to wait, because names were off. It holds what a record lacks to make the container's names: they
// depend on the domain, and a later daemon may have no engine to ask.
type unnamed struct {
	Hostname, Domain string
	Aliases          []string
	Addresses        []netip.Prefix // of a port from a network driver; nil stands for the record's Places
	Named            bool           // it has names of the user's choice in place of its own
}

// noteUnnamed saves the arguments of register in a container's record.
func (cs *Containers) noteUnnamed(c *runtime.Container, names []string, list []netip.Prefix) {
	if c == nil {
		return
	}
	r, known := cs.recordOf(c.ID)
	if !known || r.WithoutDNS || cs.Cfg.Engines.WithoutDNS {
		return
	}
	u := unnamed{Hostname: c.Hostname, Domain: c.Domain, Aliases: c.Aliases, Addresses: list}
	if slices.Equal(list, cs.Cfg.Addresses.Dual(r.Places.Addresses())) {
		request, _ := runtime.RequestOf(*c, false)
		u.Addresses, u.Named = nil, slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(request.Names, name) })
	}
	r.Unnamed = append(slices.DeleteFunc(r.Unnamed, func(was unnamed) bool {
		return slices.Equal(was.Addresses, u.Addresses) || was.Addresses != nil && len(cs.stillHeld(r, was.Addresses)) == 0
	}), u)
	cs.saveRecord(c.ID, r)
}

// stillHeld returns those of the addresses that a container's ports have.
func (cs *Containers) stillHeld(r record, list []netip.Prefix) []netip.Prefix {
	return runtime.Remove(list, runtime.Remove(list, addressesOf(cs.Ports.Of(r.Owner))))
}

// nameUnnamed gives names to the containers that were attached while names were off. One that is not running gets them at its next start.
func (cs *Containers) nameUnnamed(ctx context.Context) {
	if cs.Names == nil {
		return
	}
	for _, id := range cs.recordedIDs() {
		if err := cs.nameContainer(ctx, id); err != nil && ctx.Err() == nil {
			cs.Log.Warn("cannot register the names of a container that was attached under --no-dns", "id", id, "err", err)
		}
	}
}

// nameContainer does the work of nameUnnamed for one container.
func (cs *Containers) nameContainer(ctx context.Context, id string) error {
	release, err := cs.Hold(ctx, id)
	if err != nil {
		return err
	}
	defer release()
	r, _ := cs.recordOf(id)
	if len(r.Unnamed) == 0 {
		return nil
	}
	for _, u := range r.Unnamed {
		c := runtime.Container{
			ID: id, Name: r.Name, Engine: r.Engine, Labels: r.Labels, Hostname: u.Hostname, Domain: u.Domain, Aliases: u.Aliases,
			Health: cmp.Or(cs.conditionOf(id).Health, runtime.Unchecked),
		}
		names, list := cs.namesOf(c), u.Addresses
		if list == nil {
			if !u.Named {
				r.add(nil, names)
			}
			names, list = r.Names, cs.Cfg.Addresses.Dual(r.Places.Addresses())
		}
		if list = cs.stillHeld(r, list); len(list) > 0 {
			if err := cs.register(ctx, id, &c, names, list); err != nil {
				return err
			}
		}
	}
	r.Unnamed = nil
	cs.saveRecord(id, r)
	return nil
}
