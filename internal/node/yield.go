package node

import (
	"context"
	"net/netip"

	"weave.example/weave/internal/api"
	networkloop "weave.example/weave/internal/node/networks"
)

// withdraw takes a container, or the host itself, out of a segment. reason follows "because" in the problem that reports it.
func (n *node) withdraw(ctx context.Context, ownerID string, segment uint16, reason string) error {
	if ownerID == api.HostOwner {
		return n.exposure.Withdraw(ctx, segment, reason)
	}
	defer n.docker.Recheck()
	return n.containers.Withdraw(ctx, ownerID, segment, reason)
}

// renew gives a withdrawn interface a new address. If only the user can do that, the error has the command.
func (n *node) renew(ctx context.Context, ownerID string, segment uint16) (netip.Prefix, error) {
	if ownerID == api.HostOwner {
		return n.exposure.Renew(ctx, segment)
	}
	return n.containers.Renew(ctx, ownerID, segment)
}

// abandonNetwork keeps the engines from announcing a network again, as they would for their stopped containers. It must be called before
// the network leaves the catalogue.
func (n *node) abandonNetwork(id string) error { return networkloop.Abandon(n.store, id) }

// releaseIdle frees the addresses and tickets that no interface uses. Stopped containers will not return to those that are taken.
func (n *node) releaseIdle(ctx context.Context, taken func(segment uint16, a netip.Addr) bool) error {
	return n.containers.ReleaseIdle(ctx, taken)
}
