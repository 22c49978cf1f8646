package enginenets

import (
	"context"
	"errors"
	"slices"
	"time"

	"weave.example/weave/runtime"
)

// sameTime is how long a network may take that another host has just made.
const sameTime = time.Second

// Same finds a network that another host has made, for a client that asks to create the same one. It returns the engine's id the first
// time only: from then on the network is there like any other. It returns "" if there is none, or a different one.
func (n *Nets) Same(ctx context.Context, name, driver string, subnets []string) string {
	wanted := func(c Common) bool {
		return c.Name == name && c.Fault == "" && !slices.ContainsFunc(subnets, func(text string) bool {
			return !slices.ContainsFunc(c.Subnets, func(s runtime.NetworkSubnet) bool { return s.Prefix.String() == text })
		})
	}
	if !slices.Contains(n.cfg.Drivers, driver) || !slices.ContainsFunc(n.cfg.Catalogue.List(), wanted) {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, sameTime)
	defer cancel()
	look := time.NewTicker(awaitPoll)
	defer look.Stop()
	for {
		if id, there := n.adopt(name); there {
			return id
		}
		n.Poke()
		select {
		case <-ctx.Done():
			return ""
		case <-look.C:
		}
	}
}

// Provide makes a network on all hosts for a client that creates it, or joins the one that has its name, and returns the engine's id. That
// is "" where the engine has a network of that name, of which it has its own word to say.
func (n *Nets) Provide(ctx context.Context, net runtime.Network) (id string, err error) {
	n.comparing.Lock()
	defer n.comparing.Unlock()
	there, err := n.cfg.Engine.Networks(ctx, "")
	if err != nil {
		return "", err
	}
	if slices.ContainsFunc(there, func(o runtime.Network) bool { return o.Name == net.Name }) {
		id, _ = n.adopt(net.Name)
		return id, nil
	}
	joins := n.exists(net.Name)
	c, err := n.cfg.Catalogue.Create(ctx, net)
	if err != nil {
		return "", err
	}
	if id, err = n.make(ctx, c); err != nil {
		if !joins {
			undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTime)
			defer cancel()
			err = errors.Join(err, n.cfg.Catalogue.Remove(undo, c.ID))
		}
		return "", err
	}
	n.adopt(net.Name)
	return id, nil
}

// adopt makes a network this host's own; the id is "" if it was already.
func (n *Nets) adopt(name string) (id string, there bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, k := range n.known {
		if k.Name != name {
			continue
		}
		if !k.Foreign {
			return "", true
		}
		k.Foreign = false
		n.known[id] = k
		return id, true
	}
	return "", false
}
