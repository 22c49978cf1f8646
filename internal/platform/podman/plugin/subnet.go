package plugin

import (
	"context"
	"fmt"
	"net/netip"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/runtime/netlink"
)

// userBits limits the subnet that a user's outlets take from a pool. Podman avoids the subnets of the host's interfaces, and thus root's
// bridge. It cannot see a user's, so that takes no more than Podman's last choice.
const userBits = 24

// subnet returns the IPv4 subnet for a new outlet. A bridge keeps its subnet until its last container stops.
func (c outletChange) subnet(ctx context.Context) netip.Prefix {
	usual := c.caller.Outlets
	host := c.Configured()
	host.Routes, _ = netlink.RoutesBeside(usual.Bridge)                   // without root, these are not the host's
	used, _ := client.Call(ctx, c.Client, api.GetUsedSubnets, api.None{}) // without an answer, this host's routes decide
	host.Routes = append(host.Routes, used.Routes...)
	host.Networks = append(host.Networks, used.Networks...)
	bits := usual.Subnet.Bits()
	if c.Rootless {
		bits = userBits
	}
	subnet, found := host.Choose(usual.Subnet, bits)
	remedy := "stop all containers in weave's networks, and then start them again"
	if !found {
		subnet = usual.Subnet
		remedy = "add an unused range to default_subnet_pools in containers.conf, " + remedy
	}
	for _, a := range netlink.LinkAddresses(usual.Bridge) {
		if a.Addr().Is4() {
			subnet = a.Masked()
			break
		}
	}
	if why := host.Objection(subnet); why != "" {
		fmt.Fprintf(c.Stderr, "WARNING: the subnet %s of weave's way out %s, and hides other machines at those addresses: %s\n", subnet, why, remedy)
	}
	return subnet
}
