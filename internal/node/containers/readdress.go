package containers

import (
	"context"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/allocator"
	"weave.example/weave/ipam"
	"weave.example/weave/runtime"
)

// A container that shares its address with an older one on another host, because both got it before their networks
// met, gets another: when it starts the next time, or at once if a person asks for that.

// describe tells the allocator what users know a holder by, which other hosts show, and which addresses they chose.
func (cs *Containers) describe(ctx context.Context, p place, r record) {
	if cs.Addresses == nil {
		return
	}
	in := ipam.Describe{Ident: p.ident, Name: p.target.Text}
	if p.container != nil {
		if p.container.ID != p.ident { // it shares another's namespace
			return
		}
		in.Name = p.container.Name
	}
	for _, at := range r.Places {
		if !at.Allocate {
			in.Chosen = append(in.Chosen, at.Got.Addr())
		}
	}
	_ = cs.Addresses.Send(ctx, in) // fails only as ctx ends
}

// giveUpShared has a container that starts anew leave addresses to older ones elsewhere. fill replaces them.
func (cs *Containers) giveUpShared(ctx context.Context, p place, r *record) {
	if cs.Addresses == nil || cs.heldBy(p.target) != "" { // it was running all the time
		return
	}
	for i, at := range r.Places {
		if at.Allocate && at.Got.IsValid() && cs.Addresses.Yields(ctx, p.ident, at.Got) {
			cs.Log.Info("a container gets another address: an older one elsewhere has the same", "address", at.Got, "ident", p.ident)
			r.Places[i].Got = netip.Prefix{}
		}
	}
}

// Readdress gives a container that runs another address. It adds the new address before it takes the old one away: the interface stays, with its routes.
func (cs *Containers) Readdress(ctx context.Context, h ipam.Holding) (netip.Prefix, error) {
	at, found := cs.common(h.Ident)
	if !found {
		return netip.Prefix{}, api.BadRequest("it is not attached")
	}
	p, err := cs.locate(ctx, at.Target.Text)
	if runtime.IsEngineID(h.Ident) {
		p, err = cs.locate(ctx, h.Ident)
	}
	if err != nil {
		return netip.Prefix{}, err
	}
	release, err := cs.Hold(ctx, h.Ident)
	if err != nil {
		return netip.Prefix{}, err
	}
	defer release()
	r, recorded := cs.recall(h.Ident)
	if !recorded {
		r = record{NoMulticastRoute: true, Names: cs.Names.At(p.nameIdent, h.CIDR.Addr())} // the route stays as it is
		r.Places = allocator.Places{{AddressSpec: api.AddressSpec{Allocate: true, Prefix: h.CIDR.Masked()}, Got: h.CIDR}}
	}
	i := slices.IndexFunc(r.Places, func(at allocator.Place) bool { return at.Got.Addr() == h.CIDR.Addr() })
	if i < 0 || !cs.Addresses.Yields(ctx, h.Ident, h.CIDR) {
		return h.CIDR, nil // it has one of its own by now
	}
	r.Places[i].Got = netip.Prefix{}
	if _, err := cs.join(ctx, p, &r); err != nil {
		return netip.Prefix{}, err
	}
	old := cs.Cfg.Addresses.Dual([]netip.Prefix{h.CIDR})
	cs.Names.UnregisterNames(ctx, p.nameIdent, old)
	return r.Places[i].Got, cs.detach(ctx, p, old)
}
