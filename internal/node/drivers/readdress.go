package drivers

import (
	"context"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/ipam"
)

// readdressTimeout bounds one change of address.
const readdressTimeout = 30 * time.Second

// readdress gives a running container, or the host itself, a new address after a conflict. It tries until that works or ctx ends.
func (ps *Parts) readdress(ctx context.Context, h ipam.Holding) {
	_ = failure.Try(ctx, ps.Log, func() error { return ps.changeAddress(ctx, h) },
		"cannot give a container a new address; it still shares its address with another", "address", h.CIDR, "owner", h.OwnerID)
}

// changeAddress is one attempt of readdress. It does nothing if the conflict is over.
func (ps *Parts) changeAddress(ctx context.Context, h ipam.Holding) error {
	ctx, cancel := context.WithTimeout(ctx, readdressTimeout)
	defer cancel()
	change := ps.access.Exposure.Readdress
	if h.OwnerID != api.HostOwner {
		if p, _ := ps.wiring.Ports.InDefault(h.OwnerID); !slices.Contains(p.Addresses, h.CIDR) {
			return nil
		}
		change = ps.Verbs.Readdress
	}
	got, err := change(ctx, h)
	if err == nil && got != h.CIDR {
		ps.Log.Info("changed a container's address, because an older container on another host has the same one", "owner", h.OwnerID, "was", h.CIDR, "is", got)
	}
	return err
}
