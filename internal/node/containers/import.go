package containers

import (
	"context"
	"errors"
	"slices"

	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/node/records"
	"weave.example/weave/runtime"
)

// Imported is a container that another program has put on the default network.
type Imported struct {
	runtime.Container
	Places           records.Places // of the interface runtime.Inner, which a stopped container gets when it starts
	MAC              runtime.MAC    // of that interface
	NoMulticastRoute bool
	Leased           []ports.Request // its interfaces in its engine's networks
	Names            []string        // that it has for all its addresses while it runs
	OwnNames         bool            // it gets the names that weave would give it, instead of Names
}

// Import records a container as if weave had attached it. Its ports must have the names that weave would have given them. Import must be
// called before Adopt.
func (cs *Containers) Import(ctx context.Context, in Imported) error {
	c := in.Container
	own := cs.namesOf(c)
	if in.OwnNames {
		in.Names = own
	}
	r := record{
		Engine: c.Engine, Name: c.Name, Labels: c.Labels, Owner: c.ID, MAC: in.MAC, Places: in.Places, NoMulticastRoute: in.NoMulticastRoute,
		Names: in.Names, Added: slices.DeleteFunc(slices.Clone(in.Names), func(name string) bool { return cs.hasName(own, name) }),
	}
	if cs.saveRecord(c.ID, r); !c.Running {
		return nil
	}
	var errs []error
	if len(r.Places) > 0 {
		errs = append(errs, cs.joinImported(ctx, c, r))
	}
	for _, l := range in.Leased {
		l.Addresses = cs.Cfg.Addresses.Dual(l.Endpoint.Addresses)
		cs.Ports.Import(l)
		errs = append(errs, cs.Subnets.Import(ctx, l.Endpoint.Addresses))
	}
	return errors.Join(append(errs, cs.quirksOf(c.Engine).Started(ctx, c))...)
}

func (cs *Containers) joinImported(ctx context.Context, c runtime.Container, r record) error {
	p, err := cs.locationOf(ctx, c)
	for i := 0; err == nil && cs.Addresses != nil && i < len(r.Places); i++ { // join would wait for an owner that is out of reach
		err = cs.Addresses.ClaimFor(ctx, c.ID, r.Places[i].Got, true, true)
	}
	if err != nil {
		return err
	}
	return cs.join(ctx, p, &r)
}
