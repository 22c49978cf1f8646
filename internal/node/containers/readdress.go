package containers

import (
	"context"
	"maps"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/node/records"
	"weave.example/weave/ipam"
	"weave.example/weave/runtime"
)

// Two containers can have the same address if both got it before their networks merged. The newer one then gets another address: at its
// next start, or at once on the user's request.

// describe passes an owner's display name and its user-chosen addresses to the allocator. Other hosts show that name.
func (cs *Containers) describe(ctx context.Context, p location, r record) {
	if cs.Addresses == nil {
		return
	}
	in := ipam.Describe{OwnerID: p.owner, Name: p.target.Text}
	if p.container != nil {
		if p.container.ID != p.owner { // it shares another container's namespace
			return
		}
		in.Name = p.container.Name
	}
	for _, at := range r.Places {
		if !at.Allocate {
			in.Chosen = append(in.Chosen, at.Got.Addr())
		}
	}
	_ = cs.Addresses.Send(ctx, in) // fails only when ctx ends
}

// giveUpShared drops a restarting container's addresses that an older container elsewhere also has. Addresses.Fill replaces them.
func (cs *Containers) giveUpShared(ctx context.Context, p location, r *record) {
	if cs.Addresses == nil || cs.Ports.OwnerIn(p.target) != "" { // it has not restarted
		return
	}
	for i, at := range r.Places {
		if at.Allocate && at.Got.IsValid() && cs.Addresses.Yields(ctx, p.owner, at.Got) {
			cs.Log.Info("an older container on another host has the same address; this container gets another address", "address", at.Got, "owner", p.owner)
			r.Places[i].Got = netip.Prefix{}
		}
	}
}

// Readdress gives a running container another address. It adds the new address before it removes the old one, so that the interface and its
// routes stay.
func (cs *Containers) Readdress(ctx context.Context, h ipam.Holding) (netip.Prefix, error) {
	at, found := cs.defaultPort(h.OwnerID)
	if !found {
		return netip.Prefix{}, api.Invalid("it is not attached")
	}
	p, err := cs.locate(ctx, at.Target.Text)
	if runtime.IsEngineID(h.OwnerID) {
		p, err = cs.locate(ctx, h.OwnerID)
	}
	if err != nil {
		return netip.Prefix{}, err
	}
	release, err := cs.Hold(ctx, h.OwnerID)
	if err != nil {
		return netip.Prefix{}, err
	}
	defer release()
	r, recorded := cs.recordOf(h.OwnerID)
	if !recorded {
		r = record{NoMulticastRoute: true, Names: cs.Names.At(p.nameOwner, h.CIDR.Addr())} // leave the route unchanged
		r.Places = records.Places{{AddressSpec: api.AddressSpec{Allocate: true, Prefix: h.CIDR.Masked()}, Got: h.CIDR}}
	}
	i := slices.IndexFunc(r.Places, func(at records.Place) bool { return at.Got.Addr() == h.CIDR.Addr() })
	if i < 0 || !cs.Addresses.Yields(ctx, h.OwnerID, h.CIDR) {
		return h.CIDR, nil // the conflict is already resolved
	}
	r.Places[i].Got = netip.Prefix{}
	if err := cs.join(ctx, p, &r); err != nil {
		return netip.Prefix{}, err
	}
	old := cs.Cfg.Addresses.Dual([]netip.Prefix{h.CIDR})
	cs.Names.UnregisterNames(ctx, p.nameOwner, old)
	return r.Places[i].Got, cs.detach(ctx, p, old)
}

// NameHolders passes the display names for addresses from package subnets to the allocator, which does not save them.
func (cs *Containers) NameHolders(ctx context.Context, names map[netip.Prefix]string) {
	if cs.Subnets == nil || cs.Addresses == nil || len(names) == 0 {
		return
	}
	for p, holder := range cs.Subnets.Holders(ctx, slices.Collect(maps.Keys(names))) {
		_ = cs.Addresses.Send(ctx, ipam.Describe{OwnerID: holder, Name: names[p]}) // fails only when ctx ends
	}
}

// describePorts calls NameHolders for the ports of network drivers.
func (cs *Containers) describePorts(ctx context.Context, list ...ports.Port) {
	names := map[netip.Prefix]string{}
	for _, p := range list {
		for _, a := range p.Endpoint.Addresses {
			names[a] = cs.NameOf(p.ID)
		}
	}
	cs.NameHolders(ctx, names)
}
