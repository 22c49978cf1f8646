package clients

import (
	"context"

	"weave.example/weave/peer/clients"
)

// Yield takes the clients of the network that this host joins, and frees the addresses of those that it drops.
func (c *Catalogue) Yield(ctx context.Context, in clients.Yield) error {
	if _, err := c.loop.Call(ctx, in); err != nil {
		return err
	}
	if c.Addresses != nil {
		c.freeAddresses(ctx) // Register would do so too late: the network must not hear of them
	}
	return nil
}
