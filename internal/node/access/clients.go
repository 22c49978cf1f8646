package access

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	clientloop "weave.example/weave/internal/node/access/clients"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/ipam"
	"weave.example/weave/peer/clients"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/networks"
	overlay "weave.example/weave/stack/host"
	"weave.example/weave/tun"
)

// openClients loads the network's WireGuard clients.
func (ps *Parts) openClients(_ context.Context, p *part.Part) error {
	ps.Clients = clientloop.Open(clientloop.Host{
		Private: ps.Identity.X25519Private(), Store: ps.Store, Mesh: ps.cluster.Mesh, Addresses: ps.addresses.Allocator,
		Networks: ps.addresses.Catalogue, Endpoint: ps.cluster.HostAddresses.Likeliest, Subnets: ps.containerSubnets,
		HostsIn: ps.hostsIn, Secrets: ps.cluster.Secrets.ForClients, Accepted: ps.plane.Sessions.Secrets,
		Log: ps.Log.With("part", "clients"),
	})
	p.Loop(part.Decide, "manage clients", ps.Clients.Run)
	p.Loop(part.Decide, "follow the networks of clients", ps.Clients.FollowNetworks)
	if ps.addresses.Allocator != nil {
		ps.addresses.AvoidSeats(ps.Clients)
		p.Loop(part.Decide, "reserve the addresses of networks and clients", ps.excludeAddresses)
	}
	p.Describe = ps.describeClients
	ps.cluster.Secrets.OnRetire(ps.Clients.RetiredWarnings)
	return nil
}

// openGateway creates the gateway for the clients, and serves the commands on them.
func (ps *Parts) openGateway(_ context.Context, p *part.Part) error {
	w := clientloop.Wiring{
		Data: ps.plane.Data, MTU: func() int { return ps.Cfg.MTU }, Segment: ps.holdBridge, Enforce: ps.policies.Enforcer.Sync,
		Contested: ps.addresses.Catalogue.Contested, Occupied: ps.addresses.Catalogue.Wake,
		Exit: overlay.EgressConfig{DeniedPorts: []uint16{uint16(ps.Cfg.Port)}, Allow: func(_, network string, to netip.AddrPort) bool {
			return ps.outside(to.Addr()) && !cluster.IsTunnel(ps.cluster.Mesh.View.Load(), network, to)
		}},
	}
	if ps.plane.Bridge != nil {
		w.Bridge = ps.plane.Bridge
		w.MTU = ps.plane.Bridge.MTU
		w.Tap = tun.Config{
			Name: dataplane.ClientTap(ps.plane.Tap.Name()), MTU: config.MaxMTU, Backend: ps.plane.Tap.Backend(), LeaveDown: true,
		}
		ps.locals = netlink.Cached(ps.plane.Bridge.Locals)
	}
	if ps.addresses.Allocator != nil {
		w.Take = ps.takeSeat
	}
	ps.Tunnels = clientloop.NewGateway(ps.Clients, ps.names.Server, w)
	ps.addresses.Catalogue.AddOccupants(ps.Tunnels.Occupants)
	manager := clientloop.NewManager(ps.Clients, ps.names.Server)
	p.Operations = manager.Operations()
	p.Do(part.RestoreNames, manager.RestoreNames)
	p.Loop(part.AnnounceNames, "register clients", manager.Register)
	p.Loop(part.Decide, "apply the policy to clients", func(ctx context.Context) error {
		return ps.Clients.Follow(ctx, func([]clients.Status) { ps.policies.Enforcer.Wake() })
	})
	p.Loop(part.Decide, "serve clients", ps.Tunnels.Run)
	p.Loop(part.ServeHost, "route to sites", ps.routeSites)
	return nil
}

// holdBridge implements Wiring.Segment of package clients.
func (ps *Parts) holdBridge(number uint16) (clientloop.Bridge, func(), error) {
	s, release, err := ps.wiring.Ports.Hold(number)
	if err != nil {
		return nil, nil, err
	}
	return s.(clientloop.Bridge), release, nil
}

// takeSeat implements Wiring.Take of package clients.
func (ps *Parts) takeSeat(ctx context.Context, in *networks.Network, v6 bool) (addrs []netip.Prefix, done func(), err error) {
	from := &attach.FromSubnets{Subnets: ps.addresses.Subnets, Wants: []attach.Want{{Subnet: in.Subnet, Part: in.Range}}}
	if v6 {
		from.Wants = append(from.Wants, attach.Want{Subnet: in.Subnet6, Part: in.Range6})
	}
	if addrs, err = from.Take(ctx); err != nil {
		return nil, nil, errors.Join(err, from.Free(ctx))
	}
	return addrs, from.Keep, nil
}

// PolicyClients returns the clients that a policy can name.
func (ps *Parts) PolicyClients() (out []policies.Client) {
	for _, s := range ps.Clients.All() {
		if s.Fault != "" {
			continue
		}
		c := policies.Client{Name: s.Name, Routes: s.Routes}
		for _, m := range ps.Clients.Memberships(s.ID) {
			for _, p := range m.Addrs {
				if !slices.Contains(c.Addrs, p) {
					c.Addrs = append(c.Addrs, p)
					c.Segments = append(c.Segments, m.Segment)
				}
			}
		}
		if len(c.Addrs) == 0 { // it has not connected yet, but a policy may name it
			c.Addrs = s.Addrs[:1]
			c.Segments = []uint16{networks.LastSegment + 1}
		}
		if domain := ps.Cfg.Names.Domain; domain != "" {
			c.FullName = domain.Qualify(s.Name)
		}
		out = append(out, c)
	}
	return out
}

// containerSubnets returns the subnets that containers' addresses are from, or may be in future.
func (ps *Parts) containerSubnets() []netip.Prefix {
	c := ps.Cfg.Addresses
	exposed := ps.inventory.Records.HostAddresses(func(i inventory.HostInterface) bool { return i.Segment == 0 })
	all := slices.Concat([]netip.Prefix{c.Range, c.V6, c.NodeV6, netip.MustParsePrefix(networks.DefaultPool)}, exposed)
	for _, s := range ps.addresses.Catalogue.List() {
		all = append(all, s.Subnet, s.Subnet6)
	}
	return slices.DeleteFunc(all, func(p netip.Prefix) bool { return !p.IsValid() })
}

// outside reports whether a client's exit may lead to an address. It must not lead to containers, which would bypass the policy.
func (ps *Parts) outside(a netip.Addr) bool {
	inside := ps.containerSubnets()
	if ps.locals != nil { // the engines' own bridges, but not the host's addresses
		inside = append(inside, slices.DeleteFunc(slices.Clone(ps.locals()), netip.Prefix.IsSingleIP)...)
	}
	return !slices.ContainsFunc(inside, func(p netip.Prefix) bool { return p.Contains(a) })
}

// excludeAddresses keeps the allocator from handing out what networks have reserved, and the addresses of clients. It runs until ctx ends.
func (ps *Parts) excludeAddresses(ctx context.Context) error {
	changed, stop := ps.addresses.Catalogue.Watch()
	defer stop()
	var had []netip.Prefix
	for clients := ps.Clients.Watch(); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-clients:
		}
		var in ipam.Exclude
		for _, s := range ps.addresses.Catalogue.List() {
			if s.Shared {
				in.Prefixes = append(in.Prefixes, s.Subnet)
			}
			for _, a := range s.Reserved {
				in.Prefixes = append(in.Prefixes, netip.PrefixFrom(a, a.BitLen()))
			}
		}
		for _, s := range ps.Clients.All() {
			in.Prefixes = append(in.Prefixes, netip.PrefixFrom(s.Addrs[0].Addr(), 32))
			for _, seat := range s.Visit.Seats { // those in shared networks are in the range
				if a := seat.Addrs[0].Addr(); ps.Clients.Seated(a) {
					in.Prefixes = append(in.Prefixes, netip.PrefixFrom(a, 32))
				}
			}
		}
		if !slices.Equal(had, in.Prefixes) {
			had = in.Prefixes
			_ = ps.addresses.Allocator.Send(ctx, in) // fails only when ctx ends
		}
	}
}
