package clients

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/peer/clients"
	"weave.example/weave/runtime/networks"
)

// Membership is a client's place in one of its networks.
type Membership struct {
	clients.Grant
	Network *networks.Network // nil for the default network, and while there is no usable network with the name
	Segment uint16
	Subnets []netip.Prefix // of the network, in the families that the client has
	Addrs   []netip.Prefix // the client's there; none until it has a seat
}

// own reports whether the client uses its own addresses in the network.
func (m *Membership) own(c *clients.Client) bool { return len(m.Addrs) > 0 && m.Addrs[0] == c.Addrs[0] }

// fits reports whether a seat is one in the network.
func (m *Membership) fits(s clients.Seat) bool {
	n := m.Network
	return n != nil && (n.ID == s.Network || slices.Contains(n.Aliases, s.Network)) && slices.Equal(masked(s.Addrs), m.Subnets)
}

// roster joins one view of the clients with one of the networks. It is immutable.
type roster struct {
	clients  *clients.View
	networks *networks.View

	of      map[string][]Membership                  // by client ID
	chosen  map[netip.Addr]*clients.Status           // the clients that were given networks, by their own addresses
	seated  map[netip.Addr]netip.Prefix              // the addresses of all seats that are not void
	subnets map[netip.Addr]map[string][]netip.Prefix // see NetworksAt
}

// roster returns the current roster.
func (c *Catalogue) roster() *roster {
	all, nets := c.loop.View(), c.Networks.View()
	if r := c.joined.Load(); r != nil && r.clients == all && r.networks == nets {
		return r
	}
	r := &roster{
		clients: all, networks: nets, of: map[string][]Membership{}, chosen: map[netip.Addr]*clients.Status{},
		seated: map[netip.Addr]netip.Prefix{}, subnets: map[netip.Addr]map[string][]netip.Prefix{},
	}
	for i := range all.Clients {
		s := &all.Clients[i]
		r.of[s.ID] = memberships(&s.Client, s.Visit.Seats, nets)
		subnets := map[string][]netip.Prefix{}
		for _, m := range r.of[s.ID] {
			subnets[strings.ToLower(m.Name)] = m.Subnets
		}
		for _, p := range s.Addrs {
			if s.Fault == "" {
				r.subnets[p.Addr()] = subnets
			}
			if len(s.Networks) > 0 && s.Fault == "" {
				r.chosen[p.Addr()] = s
			}
		}
		for _, seat := range s.Visit.Seats { // also in a network that the client has lost, because it may regain that before its next visit
			for _, p := range seat.Addrs {
				if nets.Networks.Get(seat.Network) != nil {
					r.seated[p.Addr()] = p
				}
			}
		}
	}
	c.joined.Store(r)
	return r
}

// memberships returns a client's places in its networks, in the order in which they were given.
func memberships(c *clients.Client, seats []clients.Seat, nets *networks.View) (all []Membership) {
	grants := c.Networks
	if len(grants) == 0 {
		grants = []clients.Grant{{Name: clients.DefaultNetwork}}
	}
	for _, g := range grants {
		m := Membership{Grant: g}
		n := nets.Networks.Get(g.Name)
		switch {
		case g.Name == clients.DefaultNetwork:
			m.Subnets, m.Addrs = masked(c.Addrs), c.Addrs
		case n == nil || n.Name != g.Name || n.Fault != "":
		case n.Shared && n.Subnet == c.Addrs[0].Masked() && !n.Subnet6.IsValid() && !c.Apart(): // another name for the client's own subnet
			m.Network, m.Subnets, m.Addrs = n, masked(c.Addrs), c.Addrs
		default:
			m.Network, m.Segment, m.Subnets = n, n.Segment, []netip.Prefix{n.Subnet}
			if n.Subnet6.IsValid() && len(c.Addrs) > 1 {
				m.Subnets = append(m.Subnets, n.Subnet6)
			}
			if i := slices.IndexFunc(seats, m.fits); i >= 0 {
				m.Addrs = seats[i].Addrs
			}
		}
		all = append(all, m)
	}
	return all
}

func masked(list []netip.Prefix) (out []netip.Prefix) {
	for _, p := range list {
		out = append(out, p.Masked())
	}
	return out
}

// addrs returns a client's addresses in all of its networks, each once.
func (r *roster) addrs(id string) (out []netip.Prefix) {
	for _, m := range r.of[id] {
		if len(m.Addrs) > 0 && !slices.Contains(out, m.Addrs[0]) {
			out = append(out, m.Addrs...)
		}
	}
	return out
}

// Memberships returns a client's places in its networks. The caller must not modify them.
func (c *Catalogue) Memberships(id string) []Membership { return c.roster().of[id] }

// NetworksAt returns the subnets of the networks of the client with an address, by their names in lower case. It returns nil if no client
// has the address. The caller must not modify the result.
func (c *Catalogue) NetworksAt(a netip.Addr) map[string][]netip.Prefix { return c.roster().subnets[a] }

// Seated reports whether a client has a seat at an address, so that no container may get it.
func (c *Catalogue) Seated(a netip.Addr) bool { return c.roster().seated[a].IsValid() }

// Taken returns the addresses of the clients' seats, with those that this host is about to report.
func (c *Catalogue) Taken() (all []netip.Prefix) {
	for _, v := range *c.live.Load() {
		for _, s := range v.Seats {
			all = append(all, s.Addrs...)
		}
	}
	for _, p := range c.roster().seated {
		all = append(all, p)
	}
	return all
}

// Resolves reports whether the client with the address from may be given the address a by the name server. decided is false if the rule
// for the default network applies, as it does to everything but clients.
func (c *Catalogue) Resolves(from, a netip.Addr) (may, decided bool) {
	r := c.roster()
	s := r.chosen[from]
	if s == nil {
		return false, false
	}
	for _, m := range r.of[s.ID] {
		if !m.own(&s.Client) && slices.ContainsFunc(m.Subnets, func(p netip.Prefix) bool { return p.Contains(a) }) {
			return !slices.ContainsFunc(m.Addrs, func(p netip.Prefix) bool { return p.Addr() == a }), true // it does not reach its own seat
		}
	}
	return false, s.Apart()
}

// FollowNetworks passes the changes of the networks on to those that watch the clients, until ctx ends.
func (c *Catalogue) FollowNetworks(ctx context.Context) error {
	changed, stop := c.Networks.Watch()
	defer stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
			if len(c.roster().chosen) > 0 {
				c.wake(ctx)
			}
		}
	}
}

// grant returns the grants for the networks that a user has named. A client may keep one that does not exist now.
func (c *Catalogue) grant(client clients.Client, names []string) ([]clients.Grant, error) {
	nets, had := c.Networks.View(), client.Networks
	client.Networks = nil
	for _, name := range names {
		g := clients.Grant{Name: name}
		n, kept := nets.Networks.Get(name), slices.IndexFunc(had, func(g clients.Grant) bool { return g.Name == name })
		switch {
		case name == clients.DefaultNetwork:
		case n != nil && n.Swarm():
			return nil, api.Invalid(fmt.Sprintf("Swarm assigns the addresses of the network %s, so a client cannot have one; publish a port of the service", n.Name))
		case n != nil && n.Fault == "":
			g = clients.Grant{Name: n.Name, Subnets: n.Prefixes()}
		case kept >= 0:
			g = had[kept]
		default:
			return nil, unknownNetwork(name, nets)
		}
		if !slices.ContainsFunc(client.Networks, func(o clients.Grant) bool { return o.Name == g.Name }) {
			client.Networks = append(client.Networks, g)
		}
	}
	return client.Networks, nil
}

// unknownNetwork tells users why a network cannot be given to a client.
func unknownNetwork(name string, nets *networks.View) error {
	if n := nets.Networks.Find(name); n != nil {
		return api.Invalid(fmt.Sprintf("the network %s cannot be used: %s", n.Name, n.Fault))
	}
	return api.NoNetwork(name, nets.Networks.Names())
}

// describeNetworks returns a client's networks for the API.
func describeNetworks(s *clients.Status, all []Membership) (out []api.ClientNetwork) {
	var inFile []netip.Prefix
	var options string
	for _, m := range all {
		if inFile = append(inFile, m.Grant.Subnets...); m.Name == clients.DefaultNetwork {
			inFile = append(inFile, m.Subnets...)
		}
		options += " --network " + m.Name
	}
	for _, m := range all {
		one := api.ClientNetwork{Name: m.Name, Subnets: m.Subnets, Addresses: addressesOf(m.Addrs)}
		if i := slices.IndexFunc(m.Subnets, func(p netip.Prefix) bool { return !covers(inFile, p) }); i >= 0 && !s.Exit && !m.own(&s.Client) {
			one.Fault = fmt.Sprintf("the network %s now has the subnet %s, which the file of %s lacks: 'weave client enable %[3]s%s' prints the new line",
				m.Name, m.Subnets[i], s.Name, options)
		}
		out = append(out, one)
	}
	return out
}

// covers reports whether one prefix of a list contains all of p.
func covers(list []netip.Prefix, p netip.Prefix) bool {
	return slices.ContainsFunc(list, func(o netip.Prefix) bool { return o.Bits() <= p.Bits() && o.Contains(p.Addr()) })
}
