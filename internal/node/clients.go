package node

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"weave.example/weave/internal/node/access/clients"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/networks"
	overlay "weave.example/weave/stack/host"
	"weave.example/weave/tun"
)

// openClients loads the network's WireGuard clients.
func (n *node) openClients(_ context.Context, p *part) error {
	n.clients = clients.Open(clients.Host{
		Private: n.memory.Identity.X25519Private(), Store: n.store, Mesh: n.mesh, Addresses: n.ipam, Networks: n.catalogue,
		Endpoint: n.addresses().Likeliest, Subnets: n.containerSubnets, HostsIn: n.hostsIn,
		Secrets: n.secrets.ForClients, Accepted: n.sessions.Secrets, Log: n.log.With("part", "clients"),
	})
	p.loop(decide, "manage clients", n.clients.Run)
	p.loop(decide, "follow the networks of clients", n.clients.FollowNetworks)
	p.describe = n.describeClients
	n.secrets.OnRetire(n.clients.RetiredWarnings)
	return nil
}

// openGateway creates the gateway for the clients, and serves the commands on them.
func (n *node) openGateway(_ context.Context, p *part) error {
	wiring := clients.Wiring{
		Data: n.dp, MTU: func() int { return n.cfg.MTU }, Segment: n.holdBridge, Enforce: n.policy.Sync,
		Contested: n.catalogue.Contested, Occupied: n.catalogue.Wake,
		Exit: overlay.EgressConfig{DeniedPorts: []uint16{uint16(n.cfg.Port)}, Allow: func(_, network string, to netip.AddrPort) bool {
			return n.outside(to.Addr()) && !isTunnel(n.mesh.View.Load(), network, to)
		}},
	}
	if n.bridge != nil {
		wiring.Bridge, wiring.MTU = n.bridge, n.bridge.MTU
		wiring.Tap = tun.Config{Name: dataplane.ClientTap(n.tap.Name()), MTU: config.MaxMTU, Backend: n.tap.Backend(), LeaveDown: true}
		n.locals = netlink.Cached(n.bridge.Locals)
	}
	if n.ipam != nil {
		wiring.Take = n.takeSeat
	}
	n.tunnels = clients.NewGateway(n.clients, n.names, wiring)
	n.catalogue.AddOccupants(n.tunnels.Occupants)
	manager := clients.NewManager(n.clients, n.names)
	p.operations = manager.Operations()
	p.do(restoreNames, manager.RestoreNames)
	p.loop(announceNames, "register clients", manager.Register)
	p.loop(decide, "serve clients", n.tunnels.Run)
	p.loop(serveHost, "route to sites", n.routeSites)
	return nil
}

// holdBridge implements Wiring.Segment of package clients.
func (n *node) holdBridge(number uint16) (clients.Bridge, func(), error) {
	s, release, err := n.ports.Hold(number)
	if err != nil {
		return nil, nil, err
	}
	return s.(clients.Bridge), release, nil
}

// takeSeat implements Wiring.Take of package clients.
func (n *node) takeSeat(ctx context.Context, in *networks.Network, v6 bool) (addrs []netip.Prefix, done func(), err error) {
	from := &attach.FromSubnets{Subnets: n.subnets, Wants: []attach.Want{{Subnet: in.Subnet, Part: in.Range}}}
	if v6 {
		from.Wants = append(from.Wants, attach.Want{Subnet: in.Subnet6})
	}
	if addrs, err = from.Take(ctx); err != nil {
		return nil, nil, errors.Join(err, from.Free(ctx))
	}
	return addrs, from.Keep, nil
}

// addressUsers returns the ports that use addresses of engines' networks, and one that stands for the clients and the host there.
func (n *node) addressUsers() []ports.Port {
	var seats ports.Port
	seats.Endpoint.Addresses = append(n.records.HostAddresses(func(i inventory.HostInterface) bool { return i.Segment != 0 }), n.clients.Taken()...)
	return append(n.ports.Endpoints(), seats)
}

// policyClients returns the clients that a policy can name.
func (n *node) policyClients() (out []policies.Client) {
	for _, s := range n.clients.All() {
		if s.Fault != "" {
			continue
		}
		c := policies.Client{Name: s.Name, Routes: s.Routes}
		for _, m := range n.clients.Memberships(s.ID) {
			for _, p := range m.Addrs {
				if !slices.Contains(c.Addrs, p) {
					c.Addrs, c.Segments = append(c.Addrs, p), append(c.Segments, m.Segment)
				}
			}
		}
		if len(c.Addrs) == 0 { // it has not connected yet, but a policy may name it
			c.Addrs, c.Segments = s.Addrs[:1], []uint16{networks.LastSegment + 1}
		}
		if n.names != nil {
			c.FullName = n.names.Cfg.Domain.Qualify(s.Name)
		}
		out = append(out, c)
	}
	return out
}

// containerSubnets returns the subnets that containers' addresses are from, or may be in future.
func (n *node) containerSubnets() []netip.Prefix {
	c := n.cfg.Addresses
	exposed := n.records.HostAddresses(func(i inventory.HostInterface) bool { return i.Segment == 0 })
	all := slices.Concat([]netip.Prefix{c.Range, c.V6, c.NodeV6, netip.MustParsePrefix(networks.DefaultPool)}, exposed)
	for _, s := range n.catalogue.List() {
		all = append(all, s.Subnet, s.Subnet6)
	}
	return slices.DeleteFunc(all, func(p netip.Prefix) bool { return !p.IsValid() })
}

// outside reports whether a client's exit may lead to an address. It must not lead to containers, which would bypass the policy.
func (n *node) outside(a netip.Addr) bool {
	inside := n.containerSubnets()
	if n.locals != nil { // the engines' own bridges, but not the host's addresses
		inside = append(inside, slices.DeleteFunc(slices.Clone(n.locals()), netip.Prefix.IsSingleIP)...)
	}
	return !slices.ContainsFunc(inside, func(p netip.Prefix) bool { return p.Contains(a) })
}

// tunnelPorts is the number of UDP ports that a host uses, from its own port on.
const tunnelPorts = 3

// isTunnel reports whether a destination may be one of the UDP ports between hosts. What this host relays there has its source address, so
// the receiver would take it for a frame from a peer.
func isTunnel(v *peer.View, network string, to netip.AddrPort) bool {
	uses := func(p *peer.PeerView) bool { return to.Port()-p.Port < tunnelPorts }
	return network == "udp" && slices.ContainsFunc(v.Peers, uses) && slices.Contains(underlayOf(v, nil), to.Addr())
}
