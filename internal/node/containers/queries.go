package containers

import (
	"net/netip"
	"os"
	"slices"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// usesNames reports whether a container with the record r is to get its answers from weave.
func (cs *Containers) usesNames(c runtime.Container, r record) bool {
	return !r.WithoutDNS && !cs.Cfg.Engines.WithoutDNS && !runtime.KeepsResolvers(c.Labels) &&
		!slices.ContainsFunc(cs.Ports.Of(c.ID), func(p ports.Port) bool { return !p.Endpoint.Driver.HasNames() })
}

// UsesNames reports whether a container is to get its answers from weave, and weave serves names.
func (cs *Containers) UsesNames(c runtime.Container) bool {
	r, _ := cs.recordOf(c.ID)
	return cs.NameServer().IsValid() && cs.usesNames(c, r)
}

// NameServer returns the address of the name server for containers; it is invalid if names are not served.
func (cs *Containers) NameServer() netip.Addr {
	if cs.Names == nil || cs.Cfg.Engines.WithoutDNS {
		return netip.Addr{}
	}
	_, at := cs.Names.NameServer()
	return at.Addr()
}

// Routes returns the routes that an interface needs besides those of its subnets.
func (cs *Containers) Routes(multicast bool) []netip.Prefix {
	var routes []netip.Prefix
	if multicast {
		routes = append(routes, runtime.Multicast())
	}
	if at := cs.NameServer(); at.Is4() && runtime.ServiceRange().Contains(at) {
		routes = append(routes, runtime.ServiceRange())
	}
	return routes
}

// queriesFor asks for the interception of a namespace's queries, if it is to get its answers from weave. A namespace that is
// attached by its name is left alone, because the queue would keep it alive when that name is deleted.
func (cs *Containers) queriesFor(p location, r record) (q ports.Queries) {
	var c runtime.Container
	if p.container != nil {
		c = *p.container
	}
	if q.Intercepted = p.target.Kind == runtime.ByPID && cs.usesNames(c, r); q.Intercepted {
		routes, _ := os.ReadFile("/proc/" + p.target.Text + "/net/route")
		some, all := ownRoutes(string(routes))
		q.QueryRoute, q.Alone = !all, !some
	}
	return q
}

// ownRoutes reports whether a table in the format of /proc/net/route has any route past weave's interfaces, and whether it has a default one.
func ownRoutes(table string) (some, all bool) {
	for line := range strings.Lines(table) {
		if f := strings.Fields(line); len(f) > 7 && f[0] != "Iface" && !strings.HasPrefix(f[0], runtime.Inner) {
			some, all = true, all || f[7] == "00000000" // the mask
		}
	}
	return some, all
}

// Intercept is a ports.Interceptor.
func (cs *Containers) Intercept(t runtime.Target, open func() ([]*os.File, error), space ports.Namespace) (stop func(), err error) {
	return cs.Names.Intercept(t.ID, open, space, asker{cs, t, new(ownServers)})
}

// asker is an intercepted namespace. It implements server.Client.
type asker struct {
	*Containers
	target runtime.Target
	own    *ownServers
}

func (c asker) ports() []ports.Port { return c.Ports.Around(c.target) }

func (c asker) Addr() netip.Addr {
	for _, p := range c.ports() {
		return p.Addresses[0].Addr()
	}
	return netip.Addr{}
}

func (c asker) Sees(a netip.Addr) bool { return c.through(c.ports())(a) }

// through returns the addresses that some ports see. Those without IPv6 see no IPv6 addresses.
func (c asker) through(list []ports.Port) func(netip.Addr) bool {
	return func(a netip.Addr) bool {
		return slices.ContainsFunc(list, func(p ports.Port) bool {
			usable := a.Is4() || slices.ContainsFunc(p.Addresses, func(own netip.Prefix) bool { return own.Addr().Is6() })
			return usable && c.Names.Shows(p.Segment, netip.Addr{}, a)
		})
	}
}

func (c asker) Has(a netip.Addr) bool { return slices.Contains(addrsOf(addressesOf(c.ports())), a) }

// Uses holds for every server of a plain process, whose resolv.conf is mostly the host's.
func (c asker) Uses(server netip.Addr) bool {
	ofEngine := func(p ports.Port) bool { return runtime.IsEngineID(p.ID) }
	return c.embedded(server) || !slices.ContainsFunc(c.ports(), ofEngine) || c.own.has(c.target, server)
}

func (c asker) Denies(server netip.Addr, qtype uint16) bool {
	return qtype == dns.TypeMX && c.embedded(server)
}

func (cs *Containers) embedded(server netip.Addr) bool {
	return slices.ContainsFunc(cs.quirks, func(q engineQuirks) bool { return q.Embeds(server) })
}

func (c asker) Suffixes() []string {
	all := c.domains()
	for _, p := range c.ports() {
		all = append(all, c.networkNames(p)...)
	}
	return all
}

// domains returns the domains that engines append in all networks.
func (cs *Containers) domains() (list []string) {
	for _, q := range cs.quirks {
		if domain := q.Domain(); domain != "" {
			list = append(list, domain)
		}
	}
	return list
}

// Settled holds unless the asker's engine has yet to describe it.
func (c asker) Settled() bool {
	return !slices.ContainsFunc(c.ports(), func(p ports.Port) bool {
		engine := c.engineOf(p.OwnerID())
		return slices.ContainsFunc(c.quirks, func(q engineQuirks) bool { return q.Unsure(p, engine) })
	})
}

// Served holds for weave's own address. Two kinds of containers also have weave as their resolver, unless they chose another that they can
// reach: those without a network of their engine, and those in a plugin's network, which lacks the resolver of the engine's own networks.
func (c asker) Served(from, server netip.Addr) bool {
	if server == runtime.ServiceAddress() {
		return true
	}
	useless := from.IsLoopback() && !server.IsLoopback() || c.servers.substitute(server) // the first has only the route for queries
	return slices.ContainsFunc(c.ports(), func(p ports.Port) bool {
		if p.Endpoint.Driver == ports.Plugin {
			return useless
		}
		return p.Alone && (useless || c.servers.has(server))
	})
}

func (c asker) Forwards() bool { return !c.sealed(c.ports()) }

// Forwards implements names.Host.Forwards.
func (cs *Containers) Forwards(segment uint16, client netip.Addr) bool {
	for _, p := range cs.Ports.At(client) {
		if p.Segment == segment {
			return !cs.sealed(cs.Ports.Around(p.Namespace()))
		}
	}
	return !cs.networkOf(segment, ports.Endpoint{}).Internal
}

// sealed reports whether all of the ports are in internal networks.
func (cs *Containers) sealed(list []ports.Port) bool {
	return !slices.ContainsFunc(list, func(p ports.Port) bool { return !cs.networkOf(p.Segment, p.Endpoint).Internal })
}

// networkOf returns the network of a port, or the zero value. On the default network only a driver's ports belong to one, which has a
// subnet of its own or shares all.
func (cs *Containers) networkOf(segment uint16, e ports.Endpoint) networks.Network {
	all := cs.Catalogue.List()
	n := all.At(segment, netip.Addr{})
	if segment == 0 && e.Network != "" {
		n = all.Get(cs.catalogueID(e))
	}
	if n == nil || n.Segment != segment {
		return networks.Network{}
	}
	return *n
}

// catalogueID returns the catalogue's ID for the network of an endpoint, or "".
func (cs *Containers) catalogueID(e ports.Endpoint) string {
	for _, q := range cs.quirks {
		if id, ok := q.Network(e); ok {
			return id
		}
	}
	return e.Network
}

// networkNames returns the names of a port's network, in lower case.
func (cs *Containers) networkNames(p ports.Port) (names []string) {
	if n := cs.networkOf(p.Segment, p.Endpoint); n.Name != "" {
		names = append(names, strings.ToLower(n.Name))
	}
	if p.Segment == 0 {
		names = append(names, networks.Default)
	}
	return names
}
