package policies

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/stack/gateway"
	"weave.example/weave/stack/policy"
)

// Client is a WireGuard client. Every host knows all clients, so their endpoints are not gossiped. Their origin is the zero name.
type Client struct {
	Name     string
	FullName string // in the domain; "" if names are off
	Addrs    []netip.Prefix
	Segments []uint16       // of Addrs
	Routes   []netip.Prefix // the site behind it
}

func (c *Client) endpoint() policy.Endpoint {
	e := policy.Endpoint{ID: c.Name, Names: []string{c.Name}}
	if c.FullName != "" {
		e.Names = append(e.Names, strings.TrimSuffix(c.FullName, "."))
	}
	for i, p := range c.Addrs {
		link := policy.Link{Segment: c.Segments[i], Bits: uint8(p.Bits())}
		if p.Addr().Is4() {
			seat := gateway.Seat{Addrs: c.Addrs[i:]}
			link.MAC = seat.MAC()
		}
		e.Addrs = append(e.Addrs, p.Addr())
		e.Links = append(e.Links, link)
	}
	return e
}

// Sync returns once the policy applies to the clients as they are now, or ctx has ended.
func (l *Enforcer) Sync(ctx context.Context) {
	_, _ = l.ask(ctx, catchUp{})
}

// pollClients applies the changes of the clients and of their sites. It returns an input if their addresses have changed.
func (l *Enforcer) pollClients() []any {
	if l.Clients == nil {
		return nil
	}
	var all policy.Clients
	var changes []policy.Change
	gone, sites := l.clients, map[string][]netip.Prefix{}
	l.clients = map[string]bool{}
	for _, c := range l.Clients() {
		e := c.endpoint()
		all.Endpoints = append(all.Endpoints, e)
		if had := l.Table.Get(members.Key{ID: c.Name}); !slices.Equal(e.Addrs, had.Addrs) || !slices.Equal(e.Links, had.Links) {
			changes = append(changes, policy.Change{Endpoint: e})
		}
		if len(c.Routes) > 0 {
			sites[c.Name] = c.Routes
		}
		l.clients[c.Name] = true
		delete(gone, c.Name)
	}
	for name := range gone {
		changes = append(changes, policy.Change{ID: name})
	}
	l.changed(changes)
	if !maps.EqualFunc(sites, l.sites, slices.Equal) {
		l.Table.SetSites(sites)
		l.claims.all = nil
		if l.sites = sites; l.doc != nil {
			l.applyDocument()
		}
	}
	if len(changes) == 0 {
		return nil
	}
	return []any{all}
}
