package node

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	clientloop "weave.example/weave/internal/node/clients"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/links"
	"weave.example/weave/internal/node/mesh"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/networks"
	overlay "weave.example/weave/stack/host"
	"weave.example/weave/tun"
)

// openClients loads the network's WireGuard clients and creates the gateway for them.
func (n *node) openClients() error {
	n.clients = clientloop.Open(clientloop.Host{
		Private: n.memory.Identity.X25519Private(), Store: n.store, Mesh: n.mesh, Addresses: n.ipam, Names: n.names,
		Endpoint: n.addresses().Likeliest, Subnets: n.containerSubnets, Secrets: n.secrets.ForClients, Log: n.log.With("part", "clients"),
	})
	wiring := clientloop.Wiring{
		Data: n.dp, MTU: func() int { return n.cfg.MTU },
		Exit: overlay.EgressConfig{DeniedPorts: []uint16{uint16(n.cfg.Port)}, Allow: func(_, network string, to netip.AddrPort) bool {
			return n.outside(to.Addr()) && !isTunnel(n.mesh.View.Load(), network, to)
		}},
	}
	if n.bridge != nil {
		wiring.Bridge, wiring.MTU = n.bridge, n.bridge.MTU
		wiring.Tap = tun.Config{Name: links.ClientTap(n.tap.Name()), MTU: config.MaxMTU, Backend: n.tap.Backend(), LeaveDown: true}
		n.locals = netlink.Cached(n.bridge.Locals)
	}
	n.clientGateway = clientloop.NewGateway(n.clients, wiring)
	return nil
}

// containerSubnets returns the subnets that containers' addresses are from, or may be in future.
func (n *node) containerSubnets() []netip.Prefix {
	c := n.cfg.Addresses
	all := slices.Concat([]netip.Prefix{c.Range, c.V6, c.NodeV6, netip.MustParsePrefix(networks.DefaultPool)}, n.exposure.Exposed())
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

// policyClients returns the clients that a policy can name.
func (n *node) policyClients() (out []policies.Client) {
	for _, s := range n.clients.All() {
		if s.Fault != "" {
			continue
		}
		c := policies.Client{Name: s.Name, Addrs: s.Addrs, Routes: s.Routes}
		if n.names != nil {
			c.FullName = n.names.Cfg.Domain.Qualify(s.Name)
		}
		out = append(out, c)
	}
	return out
}

// passwords implements api.Secrets.
type passwords struct {
	*mesh.Secrets
	clients *clientloop.Catalogue
}

// LaunchWarnings also warns about the clients that depend on a comment line.
func (p passwords) LaunchWarnings(ctx context.Context) []string {
	return append(p.Secrets.LaunchWarnings(ctx), p.commentWarnings()...)
}

// Warnings also warns about the clients that depend on a comment line.
func (p passwords) Warnings() []string { return append(p.Secrets.Warnings(), p.commentWarnings()...) }

func (p passwords) commentWarnings() []string {
	names := p.clients.UnderComments()
	if len(names) == 0 {
		return nil
	}
	return []string{"clients that were added under the comment line work only while it is there: " + mesh.Listed(names) +
		". Remove them and add them again first"}
}

// RetirePassword also warns about the clients that it cuts off.
func (p passwords) RetirePassword(ctx context.Context, which string) ([]string, error) {
	warnings, err := p.Secrets.RetirePassword(ctx, which)
	if lost := p.clients.Retired(); err == nil && len(lost) > 0 {
		warnings = append(warnings, fmt.Sprintf("clients that were added under a retired password cannot connect to this host: %s."+
			" Remove them and add them again", mesh.Listed(lost)))
	}
	return warnings, err
}
