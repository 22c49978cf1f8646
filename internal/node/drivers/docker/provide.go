package docker

import (
	"context"
	"errors"
	"slices"
	"time"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

const (
	// sameTimeout limits the wait for a network that another host has just created to appear in the engine.
	sameTimeout = time.Second
	// undoTimeout limits a removal whose caller has given up.
	undoTimeout = 5 * time.Second
)

// AdoptExisting finds a matching network that another host created, for a client that wants to create it. It returns the engine's ID only the first
// time; after that the network counts as existing, like any other. It returns "" if no network matches.
func (n *Nets) AdoptExisting(ctx context.Context, name, driver string, subnets []string) (id string) {
	wanted := func(c networks.Network) bool {
		return c.Name == name && c.Fault == "" && !slices.ContainsFunc(subnets, func(text string) bool {
			return !slices.ContainsFunc(c.Subnets(), func(s runtime.NetworkSubnet) bool { return s.Prefix.String() == text })
		})
	}
	if !slices.Contains(n.cfg.Drivers, driver) || !slices.ContainsFunc(n.cfg.Catalogue.List(), wanted) {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, sameTimeout)
	defer cancel()
	_ = n.syncUntil(ctx, func() (there bool) { // after a timeout id is ""
		id, there = n.adopt(name)
		return there
	})
	return id
}

// Provide creates a network on all hosts, or joins the one with the same name, and returns the engine's ID. It returns "" if a client has
// already created a network of that name in this engine, so that the engine can report the conflict.
func (n *Nets) Provide(ctx context.Context, net runtime.EngineNetwork) (id string, err error) {
	if err := n.checkAdded(net); err != nil {
		return "", err
	}
	n.syncing.Lock()
	defer n.syncing.Unlock()
	there, err := n.cfg.Engine.Networks(ctx, "")
	if err != nil {
		return "", err
	}
	if slices.ContainsFunc(there, func(o runtime.EngineNetwork) bool { return o.Name == net.Name }) {
		id, _ = n.adopt(net.Name)
		return id, nil
	}
	joins := n.exists(net.Name)
	if err := n.checkNew(net); err != nil && !joins {
		return "", err
	}
	c, err := n.cfg.Catalogue.Create(ctx, net)
	if err != nil {
		return "", err
	}
	n.ask(net)
	if id, err = n.createInEngine(ctx, c); err != nil {
		n.unask(net.Name)
		if !joins {
			undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
			defer cancel()
			err = errors.Join(err, n.cfg.Catalogue.Remove(undo, c.ID))
		}
		return "", err
	}
	return id, nil
}

// checkAdded refuses the closing options of a request, except those that the network of that name already has.
func (n *Nets) checkAdded(net runtime.EngineNetwork) error {
	if c := n.cfg.Catalogue.List().Find(net.Name); c != nil {
		net.Options = runtime.AddedOptions(net.Options, c.Options)
		net.Internal = c.Internal
	}
	return runtime.CheckClosingOptions(net)
}

// adopt marks a network that another host created as requested on this host. The ID is "" if a client had created it here.
func (n *Nets) adopt(name string) (id string, there bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, k := range n.known {
		if k.Name != name {
			continue
		}
		if _, asked := n.asked(name); asked || k.Listed == "" {
			return "", true
		}
		n.cfg.Store.KeepJSON(askedPrefix+name, nil)
		n.Poke()
		return id, true
	}
	return "", false
}
