package names

import (
	"cmp"
	"context"
	"net/netip"
	"os"
	"slices"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// Of returns a container's names from Own and from Add. It leaves out the former if containers are not to get names.
func (g *Registrar) Of(c runtime.Container) []string {
	r, _ := g.Records.Get(c.ID)
	added := r.Added
	for _, name := range g.Singles.Taken(c) { // they may have been moved to the container that c replaces
		added = append(added, g.Cfg.Names.Domain.Complete(name))
	}
	if g.Cfg.Engines.WithoutDNS {
		return added
	}
	return append(g.Own(c), added...)
}

// Own returns a container's DNS names. The first is its host name if that is in the domain, or else the name that the proxy would have
// given it. The others are its aliases in its engine's networks.
func (g *Registrar) Own(c runtime.Container) []string {
	if g.Names == nil {
		return nil
	}
	r, _ := g.Records.Get(c.ID)
	names := g.aliasesOf(c, r)
	if own := g.ownName(c, r); own != "" {
		return append([]string{own}, names...)
	}
	return names
}

// ownName returns the first of Own, or "" if the container has only aliases.
func (g *Registrar) ownName(c runtime.Container, r inventory.Record) string {
	if name := qualified(c); g.Cfg.Names.Domain.Holds(dns.Canonical(name)) && !r.Renamed {
		return name
	}
	if name, ok := g.Cfg.Engines.Naming.Hostname(c.Name, c.Labels); ok {
		return g.Cfg.Names.Domain.Complete(name)
	}
	return ""
}

// aliasesOf returns the rest of Own.
func (g *Registrar) aliasesOf(c runtime.Container, r inventory.Record) (names []string) {
	for _, alias := range r.Aliases(c) {
		name := g.Cfg.Names.Domain.Complete(alias)
		if err := g.Cfg.Names.Domain.Check(name); err != nil {
			g.Log.Info("cannot register a container's alias: it is not a valid DNS name", "container", c.Name, "alias", alias, "err", err)
			continue
		}
		names = append(names, name)
	}
	return names
}

// hostNames returns the qualified names under which engines also resolve a container: its short ID, and a host name without a domain.
func (g *Registrar) hostNames(c runtime.Container, r inventory.Record) (hosts []string) {
	var labels []string
	if runtime.IsEngineID(c.ID) {
		labels = append(labels, c.ID[:inventory.ShownID])
	}
	if machine, _ := os.Hostname(); qualified(c) == "" && !r.Renamed && c.Hostname != machine { // it may share the host's UTS namespace
		labels = append(labels, c.Hostname)
	}
	return slices.DeleteFunc(g.Names.Qualify(slices.Compact(labels)), func(host string) bool {
		_, err := dns.ParseDomain(host)
		return err != nil
	})
}

// HostName returns the host name of a target if that name has a domain.
func HostName(target string) []string {
	host, err := netlink.Hostname(target)
	if err != nil || !strings.Contains(host, ".") {
		return nil
	}
	return []string{host}
}

// qualified returns a container's host name with its domain, or "" if it has no domain.
func qualified(c runtime.Container) string {
	switch {
	case c.Domain != "":
		return c.Hostname + "." + c.Domain
	case strings.Contains(c.Hostname, "."):
		return c.Hostname
	}
	return ""
}

// EndpointAliases returns a container's aliases in the network of e. They include its name if it is registered under its host name.
func (g *Registrar) EndpointAliases(c runtime.Container, e runtime.Endpoint) []string {
	aliases := slices.Clone(e.Aliases)
	r, _ := g.Records.Get(c.ID)
	for _, name := range g.Own(runtime.Container{Name: c.Name, Labels: c.Labels}) {
		if !g.Cfg.Names.Same(name, g.ownName(c, r)) && !g.Cfg.Names.Among(aliases, name) {
			aliases = append(aliases, name)
		}
	}
	return aliases
}

// Rename replaces the DNS name derived from the container's earlier name was; "" means the recorded name. Aliases and names added by hand
// stay.
func (g *Registrar) Rename(ctx context.Context, e *inventory.Engine, c runtime.Container, was string) error {
	release, err := g.Records.Hold(ctx, c.ID)
	if err != nil {
		return err
	}
	defer release()
	r, known := g.Records.Get(c.ID)
	if !known && c.Shimmed() { // it has not run yet, but its host name is already fixed
		r = inventory.Record{Engine: c.Engine, Name: c.Name, Owner: c.ID}
		known = true
	}
	was = cmp.Or(was, r.Name)
	owned := r.Engine == e.Name || r.Engine == "" && e.RenamesPlugins
	if !known || was == c.Name || c.Infra || !owned {
		return nil
	}
	if err := g.Singles.Renamed(ctx, c); err != nil {
		return err
	}
	now := g.Own(runtime.Container{Name: c.Name, Labels: c.Labels})
	for _, old := range g.Own(runtime.Container{Name: was, Labels: c.Labels}) {
		isOld := func(name string) bool { return g.Cfg.Names.Same(name, old) }
		if slices.ContainsFunc(now, isOld) {
			continue
		}
		r.Renamed = r.Renamed || c.Shimmed() && (isOld(qualified(c)) || isOld(c.Hostname))
		if slices.ContainsFunc(r.Names, isOld) {
			r.Names = append(slices.DeleteFunc(r.Names, isOld), now...)
		}
		var records []dns.Record
		for _, had := range g.Names.Records(c.ID) {
			if isOld(had.Name) && len(now) > 0 {
				records = append(records, dns.Record{Name: now[0], OwnerID: c.ID, Addr: had.Addr, Hosts: had.Hosts})
			}
		}
		err := g.Names.Add(ctx, records)
		if err == nil && !slices.ContainsFunc(r.Aliases(c), isOld) {
			err = g.Names.Unregister(ctx, c.ID, old, netip.Addr{})
		}
		if err != nil {
			return err
		}
	}
	r.Name = c.Name
	g.Records.Put(c.ID, r)
	return nil
}
