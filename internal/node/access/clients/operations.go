package clients

import (
	"context"
	"maps"
	"slices"

	"weave.example/weave/internal/api"
)

// Operations returns the operations on clients.
func (c *Manager) Operations() []api.Handler {
	return []api.Handler{
		api.AddClient.By(c.AddClient),
		api.Action(api.RemoveClient, func(ctx context.Context, q api.ClientName) error { return c.RemoveClient(ctx, q.Name) }),
		api.Action(api.DisableClient, func(ctx context.Context, q api.ClientName) error { return c.DisableClient(ctx, q.Name) }),
		api.Action(api.EnableClient, func(ctx context.Context, q api.EnableRequest) error { return c.EnableClient(ctx, q.Name, q.Lifetime) }),
		api.GrantNetworks.By(c.GrantNetworks),
		api.Value(api.ListClients, c.ListClients),
	}
}

// Describe adds the clients to the host's description.
func (c *Catalogue) Describe(_ context.Context, d *api.Description) {
	r := c.roster()
	for i := range r.clients.Clients {
		if s := &r.clients.Clients[i]; len(s.Networks) > 0 && s.Admitted() {
			for _, n := range describeNetworks(s, r.of[s.ID]) {
				d.AddProblems(api.ProblemClient, n.Fault)
			}
		}
	}
	if d.Wants(api.WithContainers) {
		d.Visitors = slices.Collect(maps.Keys(c.Traffic()))
	}
	if d.Wants(api.WithCatalogue) {
		d.Clients = c.ListClients()
	}
}

// RetiredWarnings warns about the clients whose password this host has retired.
func (c *Catalogue) RetiredWarnings() []string {
	names := c.Retired()
	if len(names) == 0 {
		return nil
	}
	return []string{"clients that were added under a retired password cannot connect to this host: " + api.Listed(names) + ". Remove them and add them again"}
}
