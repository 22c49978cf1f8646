package attach

import (
	"context"
	"net/netip"

	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/ipam"
)

// describe passes an owner's display name and its user-chosen addresses to the allocator. Other hosts show that name.
func (w *Ways) describe(ctx context.Context, p inventory.Location, r inventory.Record) {
	if w.Addresses == nil {
		return
	}
	in := ipam.Describe{OwnerID: p.Owner, Name: p.Target.Text}
	if p.Container != nil {
		if p.Container.ID != p.Owner { // it shares another container's namespace
			return
		}
		in.Name = p.Container.Name
	}
	for _, at := range r.Places {
		if !at.Allocate {
			in.Chosen = append(in.Chosen, at.Got.Addr())
		}
	}
	_ = w.Addresses.Send(ctx, in) // fails only when ctx ends
}

// DescribePorts calls NameHolders for the ports of network drivers.
func (w *Ways) DescribePorts(ctx context.Context, list ...ports.Port) {
	names := map[netip.Prefix]string{}
	for _, p := range list {
		for _, a := range p.Endpoint.Addresses {
			names[a] = w.Records.NameOf(p.ID)
		}
	}
	NameHolders(ctx, w.Addresses, w.Subnets, names)
}

// giveUpShared drops a restarting container's addresses that an older container elsewhere also has, as after a merge of
// networks. FromRange replaces them.
func (w *Ways) giveUpShared(ctx context.Context, owner string, places inventory.Places) {
	if w.Addresses == nil {
		return
	}
	for i, at := range places {
		if at.Allocate && at.Got.IsValid() && w.Addresses.Yields(ctx, owner, at.Got) {
			w.Log.Info("an older container on another host has the same address; this container gets another address", "address", at.Got, "owner", owner)
			places[i].Got = netip.Prefix{}
		}
	}
}
