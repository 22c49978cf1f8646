package names

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/dns/single"
	"weave.example/weave/internal/api"
)

// Owner IDs of names, besides api.Extern and api.HostOwner, that belong to no container.
const (
	ServiceOwner = "weave:service" // of imported services
	ClientPrefix = "weave:client:" // before the ID of a WireGuard client
)

func isGuestOwner(id string) bool {
	return id == api.Extern || id == api.HostOwner || id == ServiceOwner || strings.HasPrefix(id, ClientPrefix)
}

// isGuest reports whether an entry leads to no container. `weave dns-add ADDRESS` may name a container's address too.
func (l *Server) isGuest(o dns.Owned) bool {
	return isGuestOwner(o.OwnerID) && !slices.ContainsFunc(l.Holders(o.Addr), func(r dns.Record) bool { return !isGuestOwner(r.OwnerID) })
}

// A Choice says where a name leads for one asker.
type Choice struct {
	single.Choice
	Hidden []netip.Addr // those of the name's addresses that it must not give
	Vacant bool         // the name is kept for a holder that has it in no network now
}

// Choose applies single.View.Choose to the records of a name that an asker sees. Guests also give way to a container of a separate network,
// fit or not. In the default network, they and the containers of a name that is not single are replicas of each other, as in Weave Net.
//
// A single name leads nowhere until the host is Known and has no doubt, because it may have been moved while this host was down.
func (l *Server) Choose(name string, by single.Asker, sees func(netip.Addr) bool) (c Choice) {
	if l == nil {
		return c
	}
	var entries []dns.Owned
	if set := l.setOf(name); set != nil {
		entries = set.Entries
	}
	guests := slices.ContainsFunc(entries, l.isGuest)
	if by.Project == "" && !guests && !l.claims().Claimed(l.Short(name)) {
		return c
	}
	seen := slices.DeleteFunc(slices.Clone(entries), func(o dns.Owned) bool { return !l.isGuest(o) && !sees(o.Addr) })
	all := make([]single.Candidate, len(seen))
	for i, o := range seen {
		all[i] = l.candidate(o)
	}
	c.Choice = l.claims().Choose(l.Short(name), by, all)
	unsure := c.Single() && !l.Known() || c.Unheard != ""
	separate := guests && slices.ContainsFunc(seen, func(o dns.Owned) bool { return !l.isGuest(o) && !l.Shows(0, netip.Addr{}, o.Addr) })
	given := map[netip.Addr]bool{} // an address may have several holders
	for i, o := range seen {
		admitted := c.Admits(all[i]) && (!separate || !l.isGuest(o)) && !unsure
		given[o.Addr] = given[o.Addr] || admitted
	}
	maps.DeleteFunc(given, func(_ netip.Addr, is bool) bool { return is })
	c.Hidden = slices.Collect(maps.Keys(given))
	c.Vacant = unsure || (c.Single() || c.Own) && !slices.ContainsFunc(entries, func(o dns.Owned) bool { return c.Admits(l.candidate(o)) })
	return c
}

// Short returns a name in lower case and without the domain.
func (l *Server) Short(name string) string {
	return strings.TrimSuffix(dns.Canonical(name), "."+string(l.Cfg.Domain))
}

// Created returns single.Asker.Created for a project and a name. While the engines cannot tell, it holds for every name of a service.
func (l *Server) Created(project, name string) bool {
	if l == nil || project == "" || l.HasService == nil {
		return false
	}
	name = l.Short(name)
	has, unsure := l.HasService(strings.ToLower(project) + "/" + name)
	if has || !unsure {
		return has
	}
	set := l.setOf(name + "." + string(l.Cfg.Domain))
	return set != nil && slices.ContainsFunc(set.Entries, func(o dns.Owned) bool {
		return strings.HasSuffix(strings.ToLower(l.candidate(o).Service), "/"+name)
	})
}

// AwaitsServices reports whether the results of Created are not reliable yet.
func (l *Server) AwaitsServices() bool { return l.Listing != nil && l.Listing() }

// IsForeign reports whether a label of a name may be held by another project than the given one. It is false without a project.
func (l *Server) IsForeign(project, name string) bool {
	foreign := func(o dns.Owned) bool {
		service := l.candidate(o).Service // another host's may become known after its names
		other := single.ProjectOf(service)
		return project != "" && (service == "" || other != "" && other != project)
	}
	for label := range strings.SplitSeq(name, ".") {
		if set := l.setOf(label + "." + string(l.Cfg.Domain)); set != nil && slices.ContainsFunc(set.Entries, foreign) {
			return true
		}
	}
	return false
}

var noClaims single.View

func (l *Server) claims() *single.View {
	if l.Claims == nil {
		return &noClaims
	}
	return l.Claims()
}

func (l *Server) candidate(o dns.Owned) single.Candidate {
	c := single.Candidate{ID: o.OwnerID}
	switch {
	case isGuestOwner(o.OwnerID):
		c.Service = o.OwnerID
	case l.ServiceOf != nil:
		c.Service = l.ServiceOf(o.Origin, o.OwnerID)
	}
	return c
}

// ServiceAt returns the service of the container that has names at an address, or "".
func (l *Server) ServiceAt(a netip.Addr) string {
	for o := range l.index.At(a) {
		if service := l.candidate(o).Service; service != "" && !isGuestOwner(o.OwnerID) {
			return service
		}
	}
	return ""
}

// displacedIn returns server.Config.Displaced for the clients in a segment.
func (l *Server) displacedIn(segment uint16) func(netip.Addr, *dns.Set, func(netip.Addr) bool) []netip.Addr {
	return func(client netip.Addr, set *dns.Set, sees func(netip.Addr) bool) []netip.Addr {
		by := single.Asker{Project: single.ProjectOf(l.ServiceAt(client.Unmap()))}
		if by.Project == "" && !l.claims().Claimed(l.Short(set.Name())) && !slices.ContainsFunc(set.Entries, l.isGuest) {
			return nil // without allocating
		}
		by.Created = l.Created(by.Project, set.Name())
		if l.Networks != nil {
			by.Networks = slices.Collect(maps.Keys(l.Networks(client.Unmap())))
		}
		if by.Networks == nil && l.NetworkName != nil {
			by.Networks = []string{l.NetworkName(segment)}
		}
		for _, o := range set.Entries { // the host also sees the networks in which it is exposed
			if l.HomeOf != nil && sees(o.Addr) && !isGuestOwner(o.OwnerID) {
				by.Networks = append(by.Networks, l.HomeOf(o.Addr))
			}
		}
		return l.Choose(set.Name(), by, sees).Hidden
	}
}
