package containers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	goruntime "runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/allocator"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// Attach implements api.Attach. It allocates or claims the addresses first, so that waiting for them blocks no other attach. It releases
// them if a later step fails.
func (cs *Containers) Attach(ctx context.Context, req api.AttachRequest) (api.AttachReply, error) {
	if err := cs.Names.Check(req.Names); err != nil {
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
	p, err := cs.locateRunning(ctx, req.Target)
	if err != nil {
		return api.AttachReply{}, err
	}
	if p.container != nil {
		release, err := cs.Hold(ctx, p.container.ID)
		if err != nil {
			return api.AttachReply{}, err
		}
		defer release()
	}
	if req.Network != 0 { // such a network has no allocator, names or multicast route
		r := ports.Request{Owner: p.owner, Target: p.target, Segment: req.Network, MAC: mac, Options: runtime.NetworkOptions{MTU: mtu, NoMulticastRoute: true}}
		if r.Addresses, err = given(req.Addresses); err != nil {
			return api.AttachReply{}, err
		}
		if p.container != nil && p.container.ID == p.owner {
			cs.identify(*p.container)
		}
		done, err := cs.attach(ctx, r, p.container, nil)
		if err == nil {
			done()
		}
		return api.AttachReply{Addresses: r.Addresses}, err
	}
	if had, ok := cs.defaultPort(cs.Ports.OwnerIn(p.target)); ok && !mac.IsZero() && mac != had.MAC {
		return api.AttachReply{}, api.Invalid(fmt.Sprintf("%s is attached with the MAC address %s: detach it first", req.Target, had.MAC))
	}
	r := cs.recordFor(p, req)
	r.MAC, r.MTU = cmp.Or(mac, r.MAC), cmp.Or(mtu, r.MTU)
	if err := cs.join(ctx, p, &r); err != nil {
		return api.AttachReply{}, err
	}
	reply := api.AttachReply{Addresses: r.Places.Given(req.Addresses), Warnings: append(cs.Names.Foreign(req.Names), p.inDefault()...)}
	if req.NoMulticastRoute && !r.NoMulticastRoute {
		reply.Warnings = append(reply.Warnings, "--no-multicast-route has no effect: "+req.Target+" has been attached without it")
	}
	if p.container == nil && (req.RewriteHosts || len(req.AddHosts) > 0) {
		reply.Warnings = append(reply.Warnings, "--rewrite-hosts and --add-host have no effect: weave rewrites /etc/hosts only in an engine's container")
	}
	if p.container == nil && cs.NameOf(p.owner) == "" && p.target.Kind == runtime.ByPID && cs.HasPolicy() && ContainerOf("/proc/"+p.target.Text) != ContainerOf("/proc/self") {
		reply.Warnings = append(reply.Warnings, "the policy does not see the name and labels of a container that is attached by its process ID; attach it by name")
	}
	if req.WithoutDNS {
		return reply, cs.Ports.LeaveQueries(ctx, p.target)
	}
	if _, err := cs.Ports.Intercepts(p.target); err != nil {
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
func (cs *Containers) recordFor(p location, req api.AttachRequest) record {
	r := record{NoMulticastRoute: req.NoMulticastRoute, WithoutDNS: req.WithoutDNS}
	names := req.Names
	if p.container != nil {
		was, again := cs.recordOf(p.container.ID)
		if again {
			r = was
		}
		r.Engine = p.container.Engine
		if len(names) == 0 && !req.WithoutDNS && len(r.Places) == 0 {
			names = cs.ownNames(*p.container)
		}
		r.WithoutDNS = req.WithoutDNS
		r.RewriteHosts = r.RewriteHosts || req.RewriteHosts || len(req.AddHosts) > 0
		r.ExtraHosts = append(r.ExtraHosts, req.AddHosts...)
	} else if len(names) == 0 && !req.WithoutDNS {
		names = hostName(req.Target)
	}
	for _, w := range cs.withdrawals(cs.ofNamespace(p.target, 0)) { // the request replaces its addresses, and it keeps its names
		r.Places = nil
		r.add(nil, w.Record.Names)
	}
	r.add(req.Addresses, names)
	return r
}

// Detach implements api.Detach. It never allocates addresses and never waits for other peers.
func (cs *Containers) Detach(ctx context.Context, req api.AttachRequest) (api.AttachReply, error) {
	p, err := cs.locate(ctx, req.Target)
	if errors.Is(err, netlink.ErrNoTarget) {
		// The namespace is gone: find it by the name that it was attached with.
		if owner := cs.Ports.Named(req.Target); owner != "" {
			p.owner, p.nameOwner, err = owner, owner, nil
		}
	}
	if err != nil {
		return api.AttachReply{}, UserError(err)
	}
	if p.container != nil {
		release, err := cs.Hold(ctx, p.container.ID)
		if err != nil {
			return api.AttachReply{}, err
		}
		defer release()
	}
	if withdrawn := cs.ofNamespace(p.target, req.Network); len(cs.withdrawals(withdrawn)) > 0 {
		cs.endWithdrawals(withdrawn)
		if r, ok := cs.recordOf(p.nameOwner); ok && req.Network == 0 {
			r.Places = nil
			cs.saveRecord(p.nameOwner, r)
		}
		return api.AttachReply{}, nil
	}
	if req.Network != 0 {
		var reply api.AttachReply
		if !slices.ContainsFunc(cs.Ports.Of(p.owner), func(p ports.Port) bool { return p.Segment == req.Network }) {
			reply.Warnings = []string{fmt.Sprintf("%s has no interface in the network %d; nothing is removed", req.Target, req.Network)}
		}
		return reply, UserError(cs.Ports.Detach(ctx, p.target, req.Network, nil))
	}
	had := slices.Concat(addressesOf(cs.Ports.Of(p.owner)), cs.Recorded(p.nameOwner).Addresses)
	list, err := cs.Addresses.Held(ctx, p.owner, req.Addresses)
	if err != nil {
		return api.AttachReply{}, err
	}
	if err := cs.detach(ctx, p, cs.Cfg.Addresses.Dual(list)); err != nil {
		return api.AttachReply{}, err
	}
	if r, ok := cs.recordOf(p.nameOwner); ok && p.container != nil {
		inNetwork := len(r.Had) > 0 || slices.ContainsFunc(cs.Ports.Of(p.nameOwner), func(p ports.Port) bool { return p.Endpoint.ID != "" })
		if r.Places.Drop(list); len(r.Places) == 0 && !inNetwork {
			cs.deleteRecord(p.nameOwner)
		} else {
			cs.saveRecord(p.nameOwner, r)
		}
	}
	if p.target.ID.IsZero() { // its namespace is gone
		cs.Names.UnregisterAll(ctx, p.nameOwner)
	} else {
		cs.Names.UnregisterNames(ctx, p.nameOwner, cs.Cfg.Addresses.Dual(list))
	}
	cs.Addresses.GiveBack(ctx, p.owner, list)
	removed := slices.DeleteFunc(slices.Clone(list), func(p netip.Prefix) bool { return !slices.Contains(had, p) })
	return api.AttachReply{Addresses: list, Warnings: append(cs.notDetached(p, req, removed), p.inDefault()...)}, nil
}

// notDetached explains why a request has not removed all that it names.
func (cs *Containers) notDetached(p location, req api.AttachRequest, removed []netip.Prefix) []string {
	var leased []netip.Prefix
	for _, port := range cs.Ports.Of(p.owner) {
		leased = append(leased, port.Endpoint.Addresses...)
	}
	warnings := allocator.Lacking(req.Target, req.Addresses, slices.Concat(removed, leased), cs.Cfg.Addresses.DefaultSubnet)
	if len(removed) == 0 && len(leased) > 0 {
		warnings = append(warnings, req.Target+" stays in its engine's networks; the engine's command 'network disconnect' takes it out")
	}
	return warnings
}

// detach removes addresses from p's interface on the default network.
func (cs *Containers) detach(ctx context.Context, p location, list []netip.Prefix) error {
	if p.target.ID.IsZero() {
		cs.Ports.ForgetOwner(p.owner)
		return nil
	}
	if len(list) == 0 { // nil would mean all addresses
		return nil
	}
	return UserError(cs.Ports.Detach(ctx, p.target, 0, list))
}

// ShowAll returns the interfaces of all containers and namespaces, as the kernel reports them.
func (cs *Containers) ShowAll() []api.Container { return cs.show(cs.Ports.All(), "") }

// Show is like ShowAll for the containers or the namespace that a word stands for. An unknown name is an error;
// one that is not attached yields no interfaces.
func (cs *Containers) Show(ctx context.Context, name string) ([]api.Container, error) {
	p, err := cs.locate(ctx, name)
	if errors.Is(err, netlink.ErrHostNamespace) {
		return nil, nil
	}
	if several, is := errors.AsType[replicas](err); is {
		var list []ports.Port
		for _, id := range several.owners {
			list = append(list, cs.Ports.Of(id)...)
		}
		return cs.show(list, name), nil
	}
	return cs.show(cs.Ports.Of(cs.Ports.OwnerIn(p.target)), name), UserError(err)
}

// show reads the ports' interfaces from the kernel. A non-empty name replaces the container IDs in the result.
func (cs *Containers) show(list []ports.Port, name string) []api.Container {
	all := make([][]api.Container, len(list))
	var g errgroup.Group
	g.SetLimit(goruntime.NumCPU())
	for i, p := range list {
		g.Go(func() error {
			mac, addresses, there, err := cs.Ports.Interface(p)
			if err != nil || !there {
				return nil
			}
			one := api.Container{ID: name, MAC: net.HardwareAddr(mac[:]), Addresses: addresses, Health: cs.HealthOf(p.OwnerID())}
			if name == "" {
				r, _ := cs.recordOf(p.ID)
				one.ID, one.Name = p.ID, r.Name
			}
			all[i] = []api.Container{one}
			return nil
		})
	}
	_ = g.Wait() // no goroutine returns an error
	return slices.Concat(all...)
}
