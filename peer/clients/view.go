package clients

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// View is an immutable snapshot of the catalogue.
type View struct {
	Clients []Status // the oldest first
}

// Status is a client with its current state.
type Status struct {
	Client
	Visit   Visit // zero if it has never connected
	Expired bool
	Fault   string // tells users with which older client it conflicts; "" if with none
	// Keeper is set on the hosts that speak for the client, as by registering its name: its creator, the host of its visit, and the host
	// whose log has the record. At least the last one is reachable.
	Keeper bool
}

// Admitted reports whether the client may connect.
func (s *Status) Admitted() bool { return !s.Disabled && !s.Expired && s.Fault == "" }

// Conflict tells users why a client with c's name, key, address or routes cannot be added. It returns "" if it can.
func (v *View) Conflict(c *Client) string {
	if len(v.Clients) >= MaxClients {
		return fmt.Sprintf("the network has %d clients, which is the limit: remove one first", len(v.Clients))
	}
	var t taken
	for i := range v.Clients {
		t.add(&v.Clients[i].Client)
	}
	return t.conflict(c)
}

// taken indexes what no two clients may share.
type taken struct {
	by    map[any]*Client // by name, key and address
	sites []*Client
}

func (t *taken) add(c *Client) {
	if t.by == nil {
		t.by = map[any]*Client{}
	}
	t.by[c.Name], t.by[c.Key] = c, c
	for _, p := range c.Addrs {
		t.by[p.Addr()] = c
	}
	if len(c.Routes) > 0 {
		t.sites = append(t.sites, c)
	}
}

func (t *taken) conflict(c *Client) string {
	if t.by[c.Name] != nil {
		return fmt.Sprintf("there is a client %s already: choose another name, or run 'weave client remove %[1]s'", c.Name)
	}
	if o := t.by[c.Key]; o != nil {
		return fmt.Sprintf("the client %s has this public key already: each device needs its own key", o.Name)
	}
	for _, p := range c.Addrs {
		if o := t.by[p.Addr()]; o != nil {
			return fmt.Sprintf("the client %s has the address %s already: remove one of the two and add it again", o.Name, p.Addr())
		}
	}
	for _, r := range c.Routes {
		for _, o := range t.sites {
			if i := slices.IndexFunc(o.Routes, func(p netip.Prefix) bool { return p.Overlaps(r) }); i >= 0 {
				return fmt.Sprintf("the route %s overlaps %s of the client %s: each site needs its own subnets", r, o.Routes[i], o.Name)
			}
		}
	}
	return ""
}

// buildView returns the current view.
func (c *Core) buildView() *View {
	records := slices.DeleteFunc(slices.Collect(maps.Values(c.items)), func(i *item) bool { return i.visit || !i.removed.IsZero() })
	slices.SortFunc(records, func(a, b *item) int {
		return cmp.Or(a.client.Created.Compare(b.client.Created), strings.Compare(a.id, b.id))
	})
	v := &View{Clients: make([]Status, len(records))}
	var t taken
	for n, r := range records {
		s := &v.Clients[n]
		s.Client, s.Expired = r.client, !r.client.Expires.IsZero() && !c.now.Before(r.client.Expires)
		if visit := c.items[key{r.id, true}]; visit != nil {
			s.Visit = visit.session
		}
		_, logged := c.log.Own(r.key)
		s.Keeper = logged || s.Creator == c.cfg.Name || s.Visit.Host == c.cfg.Name
		if s.Fault = t.conflict(&s.Client); s.Fault == "" {
			t.add(&s.Client)
		}
	}
	return v
}
