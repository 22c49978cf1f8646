package cniplugin

import (
	"context"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime/cni"
)

// IPAM is the plugin weave-ipam. It gives other plugins addresses that are unique across all hosts.
type IPAM struct {
	Socket string // of the daemon's API, unless the configuration names another
}

func (p IPAM) client(c *cni.Call) *api.Client { return api.NewClient(socket(p.Socket, c)) }

// ipamOwner returns the owner of these addresses. It differs from the owner of interfaces in a network with the same name.
func ipamOwner(c *cni.Call) string { return "cni-ipam/" + c.Config.Name }

// Add implements cni.Plugin.
func (p IPAM) Add(ctx context.Context, c *cni.Call) (cni.Result, error) {
	if !c.Config.IPAM.Ours() {
		return cni.Result{}, cni.Errorf(cni.CodeConfig, "the addresses are %q's to give: \"ipam\" names the plugin that runs", c.Config.IPAM.Type)
	}
	req := api.EndpointRequest{
		EndpointID: endpointID(c), Owner: ipamOwner(c), Namespace: c.Namespace, AddressOnly: true,
	}
	if err := addresses(c, &req); err != nil {
		return cni.Result{}, err
	}
	req.Gateway = false // the calling plugin decides how traffic leaves its network
	got, err := join(ctx, p.client(c), req)
	if err != nil {
		return cni.Result{}, err
	}
	if !c.Config.IPAM.IPv6 {
		got.Addresses = slices.DeleteFunc(got.Addresses, func(a netip.Prefix) bool { return a.Addr().Is6() })
	}
	out := cni.Result{DNS: c.Config.DNS}
	got.NameServers, got.Search = nil, nil // only containers on weave's network can reach the name server
	ips(&out, got)
	for i := range out.IPs {
		if g := c.Config.IPAM.Gateway; g.IsValid() && g.Is4() == out.IPs[i].Address.Addr().Is4() {
			out.IPs[i].Gateway = &g
		}
	}
	return out, nil
}

// Del implements cni.Plugin.
func (p IPAM) Del(ctx context.Context, c *cni.Call) error {
	return leave(ctx, socket(p.Socket, c), c, false)
}

// Check implements cni.Plugin.
func (p IPAM) Check(ctx context.Context, c *cni.Call) error {
	_, err := p.client(c).CheckEndpoint(ctx, endpointID(c), "")
	return cniError(err)
}

// Status implements cni.Plugin.
func (p IPAM) Status(ctx context.Context, c *cni.Call) error { return Net(p).Status(ctx, c) }

// GC implements cni.Plugin.
func (p IPAM) GC(ctx context.Context, c *cni.Call) error {
	return keep(ctx, p.client(c), c, ipamOwner(c))
}
