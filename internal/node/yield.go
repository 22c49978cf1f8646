package node

import (
	"context"
	"net/netip"

	"weave.example/weave/internal/api"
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
