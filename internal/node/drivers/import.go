package drivers

import (
	"context"
	"errors"
	"slices"

	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

// Imported is a container that another program has put on the default network.
type Imported struct {
	runtime.Container
	Places           inventory.Places // of the interface runtime.Inner, which a stopped container gets when it starts
	MAC              runtime.MAC      // of that interface
	NoMulticastRoute bool
	Leased           []ports.Request // its interfaces in its engine's networks
	Names            []string        // that it has for all its addresses while it runs
	OwnNames         bool            // it gets the names that weave would give it, instead of Names
}

// Import records a container as if weave had attached it. Its ports must have the names that weave would have given them. Import must be
// called before addresses.Inspector.Adopt.
func (w *Watcher) Import(ctx context.Context, in Imported) error {
	c := in.Container
	own := w.Naming.Of(c)
	if in.OwnNames {
		in.Names = own
	}
	r := inventory.Record{
		Engine: c.Engine, Name: c.Name, Labels: c.Labels, Owner: c.ID, MAC: in.MAC, Places: in.Places, NoMulticastRoute: in.NoMulticastRoute,
		Names: in.Names, Added: slices.DeleteFunc(slices.Clone(in.Names), func(name string) bool { return w.Cfg.Names.Among(own, name) }),
	}
	w.Records.Put(c.ID, r)
	if !c.Running {
		return nil
	}
	var errs []error
	if len(r.Places) > 0 {
		errs = append(errs, w.joinImported(ctx, c, r))
	}
	for _, l := range in.Leased {
		l.Addresses = w.Cfg.Addresses.Dual(l.Endpoint.Addresses)
		w.Ports.Import(l)
		errs = append(errs, w.Subnets.Import(ctx, l.Endpoint.Addresses))
	}
	return errors.Join(append(errs, w.driverOf(c.Engine).Started(ctx, c))...)
}

func (w *Watcher) joinImported(ctx context.Context, c runtime.Container, r inventory.Record) error {
	p, err := w.Targets.Of(ctx, c)
	for i := 0; err == nil && w.Addresses != nil && i < len(r.Places); i++ { // Join would wait for an owner that is out of reach
		err = w.Addresses.ClaimFor(ctx, c.ID, r.Places[i].Got, true, true)
	}
	if err != nil {
		return err
	}
	return w.Ways.Join(ctx, p, &r)
}
