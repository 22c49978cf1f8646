package drivers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/ipam"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// Attach implements api.Attach.
func (v *Verbs) Attach(ctx context.Context, req api.AttachRequest) (api.AttachReply, error) {
	if err := v.Names.Check(req.Names); err != nil {
		return api.AttachReply{}, err
	}
	for _, extra := range req.AddHosts {
		if err := runtime.CheckHost(extra); err != nil {
			return api.AttachReply{}, api.Invalid(err.Error())
		}
	}
	mac, badMAC := runtime.ParseMAC(req.MAC)
	mtu, badMTU := runtime.ParseMTU(req.MTU)
	if err := cmp.Or(badMAC, badMTU); err != nil {
		return api.AttachReply{}, api.Invalid(err.Error())
	}
	p, err := v.Targets.FindRunning(ctx, req.Target)
	if err != nil {
		return api.AttachReply{}, err
	}
	holder := p.Owner // a plain namespace is held too, or a join would take it for idle
	if p.Container != nil {
		holder = p.Container.ID
		if err := v.checkLate(*p.Container, p.Target); err != nil {
			return api.AttachReply{}, err
		}
	}
	release, err := v.Records.Hold(ctx, holder)
	if err != nil {
		return api.AttachReply{}, err
	}
	defer release()
	if req.Network != 0 { // such a network has no allocator, names or multicast route
		r := ports.Request{Owner: p.Owner, Target: p.Target, Segment: req.Network, MAC: mac, Options: runtime.NetworkOptions{MTU: mtu, NoMulticastRoute: true}}
		if r.Addresses, err = given(req.Addresses); err != nil {
			return api.AttachReply{}, err
		}
		return api.AttachReply{Addresses: r.Addresses}, v.Ways.JoinSegment(ctx, p.Container, r)
	}
	if had, ok := v.Ports.InDefault(v.Ports.OwnerIn(p.Target)); ok && !mac.IsZero() && mac != had.MAC {
		return api.AttachReply{}, api.Invalid(fmt.Sprintf("%s is attached with the MAC address %s: detach it first", req.Target, had.MAC))
	}
	r := v.recordFor(p, req)
	r.MAC = cmp.Or(mac, r.MAC)
	r.MTU = cmp.Or(mtu, r.MTU)
	if err := v.Ways.Join(ctx, p, &r); err != nil {
		return api.AttachReply{}, err
	}
	reply := api.AttachReply{Addresses: r.Places.Given(req.Addresses), Warnings: append(v.Names.Foreign(req.Names), inDefault(p)...)}
	if req.NoMulticastRoute && !r.NoMulticastRoute {
		reply.Warnings = append(reply.Warnings, "--no-multicast-route has no effect: "+req.Target+" has been attached without it")
	}
	if p.Container == nil && (req.RewriteHosts || len(req.AddHosts) > 0) {
		reply.Warnings = append(reply.Warnings, "--rewrite-hosts and --add-host have no effect: weave rewrites /etc/hosts only in an engine's container")
	}
	if p.Container == nil && v.Records.NameOf(p.Owner) == "" && len(v.Residents.In(p.Target)) == 0 && p.Target.Kind == runtime.ByPID && v.HasPolicy() &&
		inventory.ContainerOf("/proc/"+p.Target.Text) != inventory.ContainerOf("/proc/self") {
		reply.Warnings = append(reply.Warnings, "the policy does not see the name and labels of a container that is attached by its process ID; attach it by name")
	}
	if req.WithoutDNS {
		return reply, v.Ports.LeaveQueries(ctx, p.Target)
	}
	if _, err := v.Ports.Intercepts(p.Target); err != nil {
		reply.Warnings = append(reply.Warnings, fmt.Sprintf("%s does not find names of the network: %v. Create it with the options that 'weave dns-args' prints", req.Target, err))
	}
	return reply, nil
}

// given returns the addresses of a request for a network with a number.
func given(specs []api.AddressSpec) (list []netip.Prefix, err error) {
	for _, s := range specs {
		if s.Allocate {
			return nil, api.Invalid("weave allocates no addresses in a network with a number; give them as ADDRESS/LENGTH")
		}
		list = append(list, s.Prefix)
	}
	return list, nil
}

// recordFor returns the record of p with the request's additions.
func (v *Verbs) recordFor(p inventory.Location, req api.AttachRequest) inventory.Record {
	r := inventory.Record{NoMulticastRoute: req.NoMulticastRoute, WithoutDNS: req.WithoutDNS}
	given := req.Names
	if p.Container != nil {
		was, again := v.Records.Get(p.Container.ID)
		if again {
			r = was
		}
		r.Engine = p.Container.Engine
		if len(given) == 0 && !req.WithoutDNS && len(r.Places) == 0 {
			given = v.Naming.Own(*p.Container)
		}
		r.WithoutDNS = req.WithoutDNS
		r.RewriteHosts = r.RewriteHosts || req.RewriteHosts || len(req.AddHosts) > 0
		r.ExtraHosts = append(r.ExtraHosts, req.AddHosts...)
	} else if len(given) == 0 && !req.WithoutDNS {
		given = names.HostName(req.Target)
	}
	if was, withdrawn := v.Withdrawals.Of(p.Target, 0); withdrawn { // the request replaces its addresses, and it keeps its names
		r.Places = nil
		r.Add(nil, was.Names)
	}
	r.Add(req.Addresses, given)
	return r
}

// Detach implements api.Detach. It never allocates addresses and never waits for other peers.
func (v *Verbs) Detach(ctx context.Context, req api.AttachRequest) (api.AttachReply, error) {
	p, err := v.Targets.Find(ctx, req.Target)
	if errors.Is(err, netlink.ErrNoTarget) {
		// The namespace is gone: find it by the name that it was attached with.
		if owner := v.Ports.Named(req.Target); owner != "" {
			p.Owner = owner
			p.NameOwner = owner
			err = nil
		}
	}
	if err != nil {
		return api.AttachReply{}, ports.UserError(err)
	}
	if p.Container != nil {
		release, err := v.Records.Hold(ctx, p.Container.ID)
		if err != nil {
			return api.AttachReply{}, err
		}
		defer release()
	}
	if _, withdrawn := v.Withdrawals.Of(p.Target, req.Network); withdrawn {
		v.Withdrawals.End(p.Target, req.Network)
		if r, ok := v.Records.Get(p.NameOwner); ok && req.Network == 0 {
			r.Places = nil
			v.Records.Put(p.NameOwner, r)
		}
		return api.AttachReply{}, nil
	}
	if req.Network != 0 {
		var reply api.AttachReply
		if !slices.ContainsFunc(v.Ports.Of(p.Owner), func(p ports.Port) bool { return p.Segment == req.Network }) {
			reply.Warnings = []string{fmt.Sprintf("%s has no interface in the network %d; nothing is removed", req.Target, req.Network)}
		}
		return reply, ports.UserError(v.Ports.Detach(ctx, p.Target, req.Network, nil))
	}
	recorded, _ := v.Records.Get(p.NameOwner)
	had := slices.Concat(ports.AddressesOf(v.Ports.Of(p.Owner)), recorded.Places.Addresses())
	list, err := v.Addresses.Held(ctx, p.Owner, req.Addresses)
	if err != nil {
		return api.AttachReply{}, err
	}
	if err := v.Releaser.Detach(ctx, p, list); err != nil {
		return api.AttachReply{}, err
	}
	if r, ok := v.Records.Get(p.NameOwner); ok && p.Container != nil {
		inNetwork := len(r.Had) > 0 || slices.ContainsFunc(v.Ports.Of(p.NameOwner), func(p ports.Port) bool { return p.Endpoint.ID != "" })
		r.Places.Drop(list)
		if len(r.Places) == 0 && !inNetwork {
			v.Records.Delete(p.NameOwner)
		} else {
			v.Records.Put(p.NameOwner, r)
		}
	}
	removed := slices.DeleteFunc(slices.Clone(list), func(p netip.Prefix) bool { return !slices.Contains(had, p) })
	return api.AttachReply{Addresses: list, Warnings: append(v.notDetached(p, req, removed), inDefault(p)...)}, nil
}

// notDetached explains why a request has not removed all that it names.
func (v *Verbs) notDetached(p inventory.Location, req api.AttachRequest, removed []netip.Prefix) []string {
	var leased []netip.Prefix
	for _, port := range v.Ports.Of(p.Owner) {
		leased = append(leased, port.Endpoint.Addresses...)
	}
	warnings := addresses.Lacking(req.Target, req.Addresses, slices.Concat(removed, leased), v.Cfg.Addresses.DefaultSubnet)
	if len(removed) == 0 && len(leased) > 0 {
		warnings = append(warnings, req.Target+" stays in its engine's networks; the engine's command 'network disconnect' takes it out")
	}
	return warnings
}

// inDefault returns the warning of Unconfined for attach and detach.
func inDefault(p inventory.Location) []string {
	if p.Network == api.DefaultNetwork {
		return nil
	}
	return p.Unconfined("changes its addresses in the default network")
}

// Readdress gives a running container another address. It adds the new address before it removes the old one, so that the interface and its
// routes stay.
func (v *Verbs) Readdress(ctx context.Context, h ipam.Holding) (netip.Prefix, error) {
	at, found := v.Ports.InDefault(h.OwnerID)
	if !found {
		return netip.Prefix{}, api.Invalid("it is not attached")
	}
	p, err := v.Targets.Find(ctx, at.Target.Text)
	if runtime.IsEngineID(h.OwnerID) {
		p, err = v.Targets.Find(ctx, h.OwnerID)
	}
	if err != nil {
		return netip.Prefix{}, err
	}
	release, err := v.Records.Hold(ctx, h.OwnerID)
	if err != nil {
		return netip.Prefix{}, err
	}
	defer release()
	r, recorded := v.Records.Get(h.OwnerID)
	if !recorded {
		r = inventory.Record{NoMulticastRoute: true, Names: v.Names.At(p.NameOwner, h.CIDR.Addr())} // leave the route unchanged
		r.Places = inventory.Places{{Allocate: true, Prefix: h.CIDR.Masked(), Got: h.CIDR}}
	}
	i := slices.IndexFunc(r.Places, func(at inventory.Place) bool { return at.Got.Addr() == h.CIDR.Addr() })
	if i < 0 || !v.Addresses.Yields(ctx, h.OwnerID, h.CIDR) {
		return h.CIDR, nil // the conflict is already resolved
	}
	r.Places[i].Got = netip.Prefix{}
	if err := v.Ways.Join(ctx, p, &r); err != nil {
		return netip.Prefix{}, err
	}
	return r.Places[i].Got, v.Releaser.Detach(ctx, p, []netip.Prefix{h.CIDR})
}
