package names

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// asker is an intercepted namespace. It implements server.Client.
type asker struct {
	*Resolver
	target runtime.Target
	own    *ownServers
}

var _ dns.BridgedAsker = asker{}

func (c asker) ports() []ports.Port { return c.Ports.Around(c.target) }

func (c asker) Addr() netip.Addr {
	for _, p := range c.ports() {
		return p.Addresses[0].Addr()
	}
	return netip.Addr{}
}

func (c asker) Name() string {
	r, _ := c.Records.Get(c.Ports.OwnerIn(c.target))
	return cmp.Or(r.Name, c.target.Text)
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

func (c asker) Has(a netip.Addr) bool {
	return slices.Contains(ports.Addrs(ports.AddressesOf(c.ports())), a)
}

// Uses holds for every server of a plain process, whose resolv.conf is mostly the host's.
func (c asker) Uses(server netip.Addr) bool {
	ofEngine := func(p ports.Port) bool { return runtime.IsEngineID(p.ID) }
	return c.embedded(server) || !slices.ContainsFunc(c.ports(), ofEngine) || c.own.has(c.target, server)
}

func (c asker) Denies(server netip.Addr, qtype uint16) bool {
	return qtype == dns.TypeMX && c.embedded(server)
}

func (rs *Resolver) embedded(server netip.Addr) bool {
	return slices.ContainsFunc(rs.Engines, func(q Engine) bool { return q.Server.IsValid() && q.Server == server })
}

func (c asker) Suffixes() []string {
	all := c.domains()
	for _, p := range c.ports() {
		all = append(all, c.networkNames(p)...)
	}
	return all
}

// domains returns the domains that engines append in all networks.
func (rs *Resolver) domains() (list []string) {
	for _, q := range rs.Engines {
		if q.Domain != "" {
			list = append(list, q.Domain)
		}
	}
	return list
}

// project returns the asker's project of Compose, or "".
func (c asker) project() string {
	for _, p := range c.ports() {
		return c.Records.Container(p.OwnerID()).Project()
	}
	return ""
}

// Settled holds unless the asker's engine has yet to describe it, or to list the services of its project.
func (c asker) Settled(name string) bool {
	if c.Names.AwaitsServices() && c.Names.IsForeign(c.project(), name) {
		return false
	}
	return !slices.ContainsFunc(c.ports(), func(p ports.Port) bool {
		engine := c.Records.Container(p.OwnerID()).Engine
		return slices.ContainsFunc(c.Engines, func(q Engine) bool { return q.Unsure(p, engine) })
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

func (c asker) Forwards() bool { return !c.Networks.Sealed(c.ports()) }

// networkNames returns the names of a port's network, in lower case.
func (rs *Resolver) networkNames(p ports.Port) (names []string) {
	if n := rs.Networks.Of(p.Segment, p.Endpoint); n.Name != "" {
		names = append(names, strings.ToLower(n.Name))
	}
	if p.Segment == 0 {
		names = append(names, networks.Default)
	}
	return names
}

// Bridged implements dns.BridgedAsker.
func (c asker) Bridged(name string) bool {
	label, suffix, _ := strings.Cut(name, ".")
	return slices.ContainsFunc(c.ports(), func(p ports.Port) bool {
		for network := range c.neighbours(p.OwnerID(), label) {
			if strings.EqualFold(network, suffix) {
				return true
			}
		}
		return len(c.neighbours(p.OwnerID(), name)) > 0
	})
}

// Barred holds for the names of a copy or a cut-off container in one of the asker's networks, unless a local neighbour has the name too.
func (c asker) Barred(name string) bool {
	for _, p := range c.ports() {
		if slices.ContainsFunc(c.Engines, func(q Engine) bool { return q.Misleads(p.OwnerID(), name) }) {
			return true
		}
	}
	for _, one := range c.Claims().Own {
		if !one.Copy {
			continue
		}
		short := name
		for _, suffix := range c.Suffixes() {
			if rest, ok := strings.CutSuffix(name, "."+suffix); ok {
				short = rest
			}
		}
		if slices.Contains(one.Aliases, short) && slices.ContainsFunc(c.ports(), func(p ports.Port) bool {
			return slices.Contains(one.Networks, c.Networks.NameOf(p.Segment)) && len(c.neighbours(p.OwnerID(), short)) == 0
		}) {
			return true
		}
	}
	return false
}
