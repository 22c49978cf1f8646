package allocator

import (
	"context"

	"weave.example/weave/ipam"
	"weave.example/weave/peer"
)

// Yield takes the ring of a network with some hosts. See ipam.Yield.
func (l *Loop) Yield(ctx context.Context, ring ipam.Delta, hosts []peer.Name) error {
	_, err := l.ask(ctx, func(id ipam.ReqID) ipam.Input { return ipam.Yield{ID: id, Ring: ring, Hosts: hosts} })
	return err
}
