package containers

import (
	"net/netip"
	"os"
	"slices"
	"strings"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// usesNames reports whether a container with the record r is to get its answers from weave. Only Docker knows a swarm's names.
func (cs *Containers) usesNames(c runtime.Container, r record) bool {
	return !r.WithoutDNS && !cs.Cfg.Engines.WithoutDNS && !runtime.KeepsResolvers(c.Labels) && !cs.uses(c.ID, ports.Swarm)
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

// intercept implements ports.Ports.Intercept.
func (cs *Containers) intercept(t runtime.Target, open func() ([]*os.File, error), space ports.Namespace) (stop func(), err error) {
	return cs.Names.Intercept(t.ID, open, space, asker{cs, t})
}

// asker is an intercepted namespace. It implements server.Client.
type asker struct {
	*Containers
	target runtime.Target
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

func (c asker) Means(name, suffix string) func(netip.Addr) bool {
	return c.through(slices.DeleteFunc(c.ports(), func(p ports.Port) bool {
		switch {
		case suffix != "" && suffix != runtime.PodmanDomain:
			return !slices.Contains(c.networkNames(p), suffix)
		case strings.Contains(name, ".") && p.Segment == 0: // on the default network, a container's name must not hide a site for all
			return true
		}
		return c.isLocal(p.OwnerID(), name)
	}))
}

func (c asker) Suffixes() []string {
	all := []string{runtime.PodmanDomain}
	for _, p := range c.ports() {
		all = append(all, c.networkNames(p)...)
	}
	return all
}

// Settled holds unless the asker is a container of Docker whose local networks are not known yet, and may have the name too.
func (c asker) Settled(name string) bool {
	return !slices.ContainsFunc(c.ports(), func(p ports.Port) bool {
		if !c.local.unsure(p.OwnerID(), name) || len(c.Names.Lookup(name)) == 0 {
			return false
		}
		r, _ := c.recordOf(p.OwnerID())
		return p.Endpoint.Driver == ports.Docker || r.Engine == config.EngineDocker
	})
}

// Served holds for weave's own address. Two kinds of containers also have weave as their resolver, unless they chose another that they can
// reach: those without a network of their engine, and those in a plugin's network, which lacks the resolver of Podman's own networks.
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

// forwards implements names.Host.Forwards.
func (cs *Containers) forwards(segment uint16, client netip.Addr) bool {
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

// networkOf returns the created network of a port, or the zero value.
func (cs *Containers) networkOf(segment uint16, e ports.Endpoint) networks.Network {
	for _, n := range cs.Catalogue.List() {
		if n.Segment != segment {
			continue
		}
		// On the default network only a driver's ports belong to a network, which has a subnet of its own or shares all.
		if segment != 0 || e.Network != "" && n.ID == cs.commonID(e) {
			return n
		}
	}
	return networks.Network{}
}

// commonID returns the catalogue's ID for the network of an endpoint.
func (cs *Containers) commonID(e ports.Endpoint) string {
	if nets := cs.networks.Load(); e.Driver == ports.Docker && nets != nil {
		return nets.CatalogueID(e.Network)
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
