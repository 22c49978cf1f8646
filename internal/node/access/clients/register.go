package clients

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"strings"
	"time"

	"weave.example/weave/dns"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
)

const ownerPrefix = names.ClientPrefix

// OwnerID returns the owner ID of a client's address and name.
func OwnerID(id string) string { return ownerPrefix + id }

// isForeign reports whether a name belongs to something other than a client.
func isForeign(r dns.Record) bool { return !strings.HasPrefix(r.OwnerID, ownerPrefix) }

// RestoreNames registers the names of the saved clients. It must return before Register is called.
func (c *Manager) RestoreNames(ctx context.Context) {
	if c.Names != nil {
		c.registerNames(ctx)
	}
}

// Register keeps the names of clients registered and frees the addresses of removed ones, until ctx ends.
func (c *Manager) Register(ctx context.Context) error {
	news := c.Watch()
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-news:
		case <-retry:
		}
		retry = nil
		if c.Names != nil && !c.registerNames(ctx) {
			retry = time.After(registerAgain)
		}
		if c.Addresses != nil {
			c.freeAddresses(ctx)
		}
	}
}

// registerAgain is the pause after names were refused.
const registerAgain = 5 * time.Second

// registerNames registers the names of the admitted clients that this host speaks for, and removes the others. It reports
// whether all are registered.
func (c *Manager) registerNames(ctx context.Context) bool {
	r, gone := c.roster(), maps.Clone(c.named)
	registered := c.named
	if c.refused {
		registered = nil
	}
	var records []dns.Record
	named := map[string][]netip.Prefix{}
	for _, s := range r.clients.Clients {
		if !s.Keeper || !s.Admitted() {
			continue
		}
		owner := OwnerID(s.ID)
		named[owner] = r.addrs(s.ID)
		gone[owner] = runtime.Remove(c.named[owner], named[owner])
		for _, p := range runtime.Remove(named[owner], registered[owner]) {
			records = append(records, dns.Record{Name: c.Names.Cfg.Domain.Qualify(s.Name), OwnerID: owner, Addr: p.Addr()})
		}
	}
	c.named = named
	for owner, list := range gone {
		c.Names.UnregisterNames(ctx, owner, list)
	}
	var fault error
	if len(records) > 0 { // these names are not saved: after a restart, the catalogue says which are still wanted
		if r, err := c.Names.Call(ctx, dns.Add{Records: records}); err == nil && r.Fault != "" {
			fault = errors.New(r.Fault)
		}
	}
	failure.Note(c.Log, fault, "cannot register the names of clients; they do not resolve")
	c.refused = fault != nil
	return !c.refused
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
