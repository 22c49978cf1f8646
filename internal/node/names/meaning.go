package names

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/dns/single"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

// A scope is one of a container's networks in which a name exists.
type scope struct {
	network    string                // its name
	neighbours []Neighbour           // the name's holders, in a network of the engine's own
	sees       func(netip.Addr) bool // its addresses, in a network of weave
	external   bool                  // the name has only addresses from `weave dns-add ADDRESS`
	own        bool                  // the asker's project has the name there
	empty      bool                  // the name is only kept from other projects, or from those that have lost it
	rank       [4]int                // the lowest is searched first
}

// Means implements dns.Asker.
func (c asker) Means(name, suffix string) (string, func(netip.Addr) bool) {
	list := c.ports()
	order := c.searchOrder(list)
	qualified := suffix == string(c.Cfg.Domain)
	short := suffix == "" || slices.Contains(c.domains(), suffix)
	list = slices.DeleteFunc(list, func(p ports.Port) bool {
		if short { // on the default network, a container's name must not hide a site for all
			return p.Segment == 0 && strings.Contains(name, ".")
		}
		return !qualified && !slices.Contains(c.networkNames(p), suffix)
	})
	linked := false
	for _, e := range order {
		if target := e.Links[name]; target != "" && !qualified && (short || strings.EqualFold(suffix, e.Network)) {
			linked = true
			for _, s := range c.scopes(list, order, target, short, false) {
				if s.network == e.Network {
					return target, s.sees
				}
			}
		}
	}
	switch all := c.scopes(list, order, name, short, short || qualified); {
	case linked || len(all) == 0:
		return "", nil
	case all[0].sees == nil:
		return name, c.replicasOf(all[0].neighbours, name, all)
	default:
		return name, all[0].sees
	}
}

// searchOrder returns LocalNames.SearchOrder for the owner of some ports.
func (rs *Resolver) searchOrder(list []ports.Port) []runtime.Endpoint {
	for _, p := range list {
		for _, q := range rs.Engines {
			if order := q.SearchOrder(p.OwnerID()); order != nil {
				return order
			}
		}
	}
	return nil
}

// scopes returns the networks of the ports that have a name, in the order of the search. If there are any, local adds those of the engine.
// anywhere says that the query names no network.
//
// A network comes first if the container's Compose project has the name there. Among equals, the project's bridges come before the engine's
// order, so that no container on another host displaces the project's own. Without an order, all of the project's networks come first, and
// the default network comes last. External addresses count as part of every network, so they come after all others. A single service that is
// down keeps its network's place, without addresses. Another one that does not run comes last.
func (c asker) scopes(list []ports.Port, order []runtime.Endpoint, name string, local, anywhere bool) (all []scope) {
	if len(list) == 0 {
		return nil
	}
	const bridge, separate, common = 0, 1, 2
	self := c.Records.Container(list[0].OwnerID())
	add := func(s scope, kind int) {
		s.rank = [4]int{1, 1, len(order), kind}
		i := slices.IndexFunc(order, func(e runtime.Endpoint) bool { return e.Network == s.network })
		if i >= 0 {
			s.rank[2] = i
		}
		if self.OwnsNetwork(s.network) && (kind == bridge || i < 0) || slices.ContainsFunc(s.neighbours, isPrivate) {
			s.rank[1] = 0
		}
		if s.own || kind == bridge && s.rank[1] == 0 {
			s.rank[0] = 0
		}
		if s.external {
			s.rank[0] = 2
		}
		if s.empty {
			s.rank[0] = 3
		}
		all = append(all, s)
	}
	full := name + "." + string(c.Cfg.Domain)
	exists := c.Names.Has(full, c.through(list))
	if !exists && !c.Claims().Claimed(name) {
		return nil
	}
	choices := make([]Choice, len(list))
	var hidden []netip.Addr
	ofProject := func(n Neighbour) bool {
		return self.Composed() && c.Records.Container(n.ID).Project() == self.Project()
	}
	created := anywhere && c.Names.Created(self.Project(), name)
	if created && !local { // NAME.weave.local ignores a service that runs on a bridge
		for _, neighbours := range c.neighbours(self.ID, name) {
			created = created && !slices.ContainsFunc(neighbours, ofProject)
		}
	}
	for i, p := range list {
		by := single.Asker{Project: self.Project(), Networks: []string{c.Networks.NameOf(p.Segment)}, Created: created}
		choices[i] = c.Names.Choose(full, by, c.through(list[i:i+1]))
		hidden = append(hidden, choices[i].Hidden...)
	}
	for i, p := range list {
		inNetwork := c.through(list[i : i+1])
		sees := func(a netip.Addr) bool { return inNetwork(a) && !slices.Contains(hidden, a) }
		isMember := func(a netip.Addr) bool { return sees(a) && len(c.Names.Holders(a)) > 0 }
		kept := choices[i].Vacant && (choices[i].Reserved || exists) // a claim also lists aliases that weave does not serve
		held := kept || c.Names.Has(full, isMember)
		if found := held || c.Names.Has(full, sees); found || choices[i].Reserved { // or the engine might give one that has lost the name
			s := scope{network: c.Networks.Of(p.Segment, p.Endpoint).Name, sees: sees, external: !held, own: choices[i].Own && !choices[i].Awaited}
			s.empty = choices[i].Awaited && choices[i].Vacant || !found
			kind := separate
			if j := slices.IndexFunc(order, func(e runtime.Endpoint) bool { return e.ID != "" && e.ID == p.Endpoint.ID }); j >= 0 {
				s.network = order[j].Network
			}
			if p.Segment == 0 {
				kind = common
			}
			add(s, kind)
		}
	}
	if local && len(all) > 0 {
		for network, neighbours := range c.neighbours(self.ID, name) {
			add(scope{network: network, neighbours: neighbours, own: slices.ContainsFunc(neighbours, ofProject)}, bridge)
		}
	}
	slices.SortFunc(all, func(a, b scope) int {
		return cmp.Or(slices.Compare(a.rank[:], b.rank[:]), strings.Compare(a.network, b.network))
	})
	return all
}

func isPrivate(n Neighbour) bool { return n.Private }

// neighbours returns LocalNames.Neighbours by network, without copies and those that have lost the name.
func (rs *Resolver) neighbours(id, name string) map[string][]Neighbour {
	all := map[string][]Neighbour{}
	for _, q := range rs.Engines {
		list, known := q.Neighbours(id, name)
		for _, n := range list {
			if claim := rs.Claims().Own[n.ID]; known && !claim.Copy && !claim.Moves[name].Lost {
				all[n.Network] = append(all[n.Network], n)
			}
		}
		if known {
			break
		}
	}
	return all
}

// replicasOf returns the addresses of the neighbours and their replicas, in the first scope in which all of them have asked weave for a name.
// It returns nil if the name stays the engine's.
func (rs *Resolver) replicasOf(neighbours []Neighbour, name string, all []scope) func(netip.Addr) bool {
	full := name + "." + string(rs.Cfg.Domain)
	i := slices.IndexFunc(all, func(s scope) bool {
		return s.sees != nil && !slices.ContainsFunc(neighbours, func(n Neighbour) bool { return n.Private || !rs.askedFor(n.ID, full, s.sees) })
	})
	if i < 0 {
		return nil
	}
	return func(a netip.Addr) bool {
		return all[i].sees(a) && slices.ContainsFunc(neighbours, func(n Neighbour) bool { return rs.isReplica(a, rs.Records.Container(n.ID), name) })
	}
}

// askedFor reports whether a container has a qualified name at a visible address, by a label or in a network of weave's drivers.
func (rs *Resolver) askedFor(id, name string, visible func(netip.Addr) bool) bool {
	labelled := rs.labelledAs(rs.Records.Container(id), name)
	return slices.ContainsFunc(rs.Ports.Of(id), func(p ports.Port) bool {
		return slices.ContainsFunc(p.Addresses, func(a netip.Prefix) bool {
			return visible(a.Addr()) && (labelled || p.Endpoint.ID != "" && rs.Cfg.Among(rs.Names.At(id, a.Addr()), name))
		})
	})
}

func (rs *Resolver) labelledAs(c runtime.Container, name string) bool {
	return rs.Cfg.Among(strings.Fields(c.Labels[runtime.LabelHostname]), rs.Cfg.Domain.Complete(name))
}

// isReplica reports whether an address that shares a name with c belongs to c or to one of its replicas. Compose gives a service its name in
// every network, where another project may have it too.
func (rs *Resolver) isReplica(a netip.Addr, c runtime.Container, name string) bool {
	if !strings.HasSuffix(strings.ToLower(c.Service()), "/"+name) || rs.labelledAs(c, name) {
		return true
	}
	return rs.Names.ServiceAt(a) == c.Service()
}
