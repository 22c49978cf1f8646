package clients

import (
	"context"
	"maps"
	"net/netip"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/peer/clients"
)

const ownerPrefix = "weave:client:"

// OwnerID returns the owner ID of a client's address and name.
func OwnerID(id string) string { return ownerPrefix + id }

// isForeign reports whether a name belongs to something other than a client.
func isForeign(r dns.Record) bool { return !strings.HasPrefix(r.OwnerID, ownerPrefix) }

// RestoreNames registers the names of the saved clients. It must return before Register is called.
func (c *Catalogue) RestoreNames(ctx context.Context) {
	if c.Names != nil {
		c.registerNames(ctx, c.All())
	}
}

// Register keeps the names of clients registered and frees the addresses of removed ones, until ctx ends.
func (c *Catalogue) Register(ctx context.Context) error {
	return c.Follow(ctx, func(all []clients.Status) {
		if c.Names != nil {
			c.registerNames(ctx, all)
		}
		if c.Addresses != nil {
			c.freeAddresses(ctx)
		}
	})
}

// registerNames registers the names of the admitted clients that this host speaks for, and removes the others.
func (c *Catalogue) registerNames(ctx context.Context, all []clients.Status) {
	gone := maps.Clone(c.named)
	var records []dns.Record
	for _, s := range all {
		owner := OwnerID(s.ID)
		if !s.Keeper || !s.Admitted() {
			continue
		}
		if delete(gone, owner); c.named[owner] {
			continue
		}
		c.named[owner] = true
		for _, a := range addressesOf(&s.Client) {
			records = append(records, dns.Record{Name: c.Names.Cfg.Domain.Qualify(s.Name), OwnerID: owner, Addr: a})
		}
	}
	for owner := range gone {
		c.Names.UnregisterNames(ctx, owner, nil)
		delete(c.named, owner)
	}
	if len(records) == 0 {
		return
	}
	// These names are not saved. After a restart, the catalogue says which are still wanted.
	if r, err := c.Names.Call(ctx, dns.Add{Records: records}); err == nil && r.Fault != "" {
		c.Log.Warn("cannot register the names of clients", "err", r.Fault)
	}
}

// freeAddresses frees the addresses that this host holds for clients that do not exist.
func (c *Catalogue) freeAddresses(ctx context.Context) {
	held, _ := c.Addresses.Holdings(ctx) // fails only when ctx ends
	gone := map[string]bool{}
	for _, h := range held {
		if _, adding := c.adding.Load(h.OwnerID); !adding && strings.HasPrefix(h.OwnerID, ownerPrefix) {
			gone[h.OwnerID] = true
		}
	}
	for _, s := range c.All() { // read last: a client that is no longer being added is in this view
		delete(gone, OwnerID(s.ID))
	}
	for owner := range gone {
		if err := c.Addresses.Free(ctx, owner, netip.Addr{}); err != nil && ctx.Err() == nil {
			c.Log.Warn("cannot release the address of a removed client", "owner", owner, "err", err)
		}
	}
}
