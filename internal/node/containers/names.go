package containers

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"os"
	"slices"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// Alive returns a function that reports whether the names of an owner ID are still valid. Those of a container or namespace are valid while
// it is attached. Those of other owners are always valid.
func (cs *Containers) Alive() func(owner string) bool {
	return func(owner string) bool {
		if runtime.IsEngineID(owner) {
			if c, ok := cs.recordOf(owner); ok {
				owner = c.Owner
			}
		} else if !strings.HasPrefix(owner, "net:[") {
			return true
		}
		return cs.Ports.Has(owner)
	}
}

// register registers an owner's names for its addresses. c is nil for a plain namespace. A copy gets none.
func (cs *Containers) register(ctx context.Context, owner string, c *runtime.Container, names []string, list []netip.Prefix) error {
	had := cs.Names.Records(owner)
	if c != nil && len(had) == 0 {
		defer cs.firstHealth(*c)()
	}
	if cs.Names == nil {
		cs.noteUnnamed(c, names, list)
		return nil
	}
	defer cs.checkClaims()
	defer cs.unnameCopy(ctx, owner) // it may become one meanwhile
	if cs.isCopy(owner) {
		return nil
	}
	var records []dns.Record
	absent := cs.absentIPv6(owner)
	for _, r := range cs.recordsOf(owner, c, cs.Names.Qualify(names)) {
		for _, p := range runtime.Remove(list, absent) {
			r.Addr = p.Addr()
			records = append(records, merged(r, had))
		}
	}
	cs.Names.UnregisterNames(ctx, owner, absent)
	if err := cs.Names.Add(ctx, records); err != nil {
		return err
	}
	return cs.registerExtras(ctx, owner, runtime.Remove(list, absent))
}

// recordsOf returns a record without an address for each qualified name in the domain. The first has the container's host names.
func (cs *Containers) recordsOf(owner string, c *runtime.Container, names []string) (records []dns.Record) {
	for _, name := range names {
		if _, err := dns.ParseDomain(name); err != nil { // it must not keep the container from starting
			cs.Log.Warn("cannot register a container's name: it is not a valid DNS name", "id", owner, "err", err)
		} else if cs.Cfg.Names.Domain.Holds(dns.Canonical(name)) {
			records = append(records, dns.Record{Name: name, OwnerID: owner})
		}
	}
	if c == nil || len(records) == 0 {
		return records
	}
	r, _ := cs.recordOf(c.ID)
	own, aliases := cs.ownName(*c, r), cs.aliasesOf(*c, r)
	for i := range records {
		switch name := records[i].Name; {
		case cs.hasName(r.Added, name):
			records[i].Role = dns.Added
		case cs.sameName(own, name):
		case cs.hasName(names, own), cs.hasName(aliases, name): // the user may have chosen a name in place of its own
			records[i].Role = dns.Alias
		}
	}
	// A host name that is also a name must end with that name, after dns-remove or a rename.
	records[0].Hosts = slices.DeleteFunc(cs.hostNames(*c, r), func(host string) bool { return cs.sameName(own, host) || cs.hasName(names, host) })
	return records
}

// hostNames returns the qualified names under which engines also resolve a container: its short ID, and a host name without a domain.
func (cs *Containers) hostNames(c runtime.Container, r record) (hosts []string) {
	var labels []string
	if runtime.IsEngineID(c.ID) {
		labels = append(labels, c.ID[:shownID])
	}
	if machine, _ := os.Hostname(); qualified(c) == "" && !r.Renamed && c.Hostname != machine { // it may share the host's UTS namespace
		labels = append(labels, c.Hostname)
	}
	return slices.DeleteFunc(cs.Names.Qualify(slices.Compact(labels)), func(host string) bool {
		_, err := dns.ParseDomain(host)
		return err != nil
	})
}

// merged returns r with what only an earlier registration of the same name and address knew.
func merged(r dns.Record, had []dns.Record) dns.Record {
	for _, was := range had {
		if was.Addr != r.Addr || !strings.EqualFold(was.Name, r.Name) {
			continue
		}
		if was.Role == dns.Added {
			r.Role = dns.Added
		}
		if len(r.Services) == 0 {
			r.Services = was.Services
		}
		if len(r.Hosts) < len(was.Hosts) { // not every caller knows the host name
			r.Hosts = was.Hosts
		}
	}
	return r
}

// hostName returns the host name of a target if that name has a domain.
func hostName(target string) []string {
	host, err := netlink.Hostname(target)
	if err != nil || !strings.Contains(host, ".") {
		return nil
	}
	return []string{host}
}

// namesOf returns a container's ownNames, unless containers are not to get names, and those from AddName.
func (cs *Containers) namesOf(c runtime.Container) []string {
	r, _ := cs.recordOf(c.ID)
	if cs.Cfg.Engines.WithoutDNS {
		return r.Added
	}
	return append(cs.ownNames(c), r.Added...)
}

// ownNames returns a container's DNS names. The first is its host name if that is in the domain, or else the name that the proxy would have
// given it. The others are its aliases in its engine's networks.
func (cs *Containers) ownNames(c runtime.Container) []string {
	if cs.Names == nil {
		return nil
	}
	r, _ := cs.recordOf(c.ID)
	names := cs.aliasesOf(c, r)
	if own := cs.ownName(c, r); own != "" {
		return append([]string{own}, names...)
	}
	return names
}

// ownName returns the first of ownNames, or "" if the container has only aliases.
func (cs *Containers) ownName(c runtime.Container, r record) string {
	if name := qualified(c); cs.Cfg.Names.Domain.Holds(dns.Canonical(name)) && !r.Renamed {
		return name
	}
	if name, ok := cs.Cfg.Engines.Naming.Hostname(c.Name, c.Labels); ok {
		return cs.Cfg.Names.Domain.Complete(name)
	}
	return ""
}

// aliasesOf returns the rest of ownNames.
func (cs *Containers) aliasesOf(c runtime.Container, r record) (names []string) {
	for _, alias := range r.aliases(c) {
		name := cs.Cfg.Names.Domain.Complete(alias)
		if _, err := dns.ParseDomain(name); err != nil {
			cs.Log.Info("cannot register a container's alias: it is not a valid DNS name", "container", c.Name, "alias", alias, "err", err)
			continue
		}
		names = append(names, name)
	}
	return names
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

// sameName reports whether the short or qualified name a equals the qualified name b.
func (cs *Containers) sameName(a, b string) bool {
	return dns.Canonical(cs.Cfg.Names.Domain.Qualify(a)) == dns.Canonical(b)
}

// hasName reports whether the qualified name is among the short or qualified names of list.
func (cs *Containers) hasName(list []string, name string) bool {
	return slices.ContainsFunc(list, func(a string) bool { return cs.sameName(a, name) })
}

// stopNames unregisters the names of a container that has exited. Names from a plugin are removed with their ports instead, because on a
// restart an engine may set up the new ports before it reports the exit.
func (cs *Containers) stopNames(ctx context.Context, id string) {
	if !cs.Ports.Uses(id, ports.Plugin) {
		cs.Names.UnregisterAll(ctx, id)
		cs.forgetHealth(id)
	}
}

// followRename updates a container's DNS name to its current name in the engine.
func (cs *Containers) followRename(ctx context.Context, e *Engine, id, was string) {
	// Serialize renames, or an older name could be applied last. Do not lock the container itself yet, because the engine's response may wait
	// for its hook.
	release, err := cs.Hold(ctx, "rename "+id)
	if err != nil {
		return
	}
	defer release()
	c, err := e.client.Inspect(ctx, id)
	if err == nil {
		cs.quirksOf(e.Name).Renamed(c)
		err = cs.rename(ctx, e, c, was)
	}
	if err != nil && ctx.Err() == nil && !errors.Is(err, runtime.ErrNoContainer) {
		cs.Log.Warn("cannot register the new name of a renamed container", "id", id, "err", err)
	}
}

// rename replaces the DNS name derived from the container's earlier name was; "" means the recorded name. Aliases and names added by hand
// stay.
func (cs *Containers) rename(ctx context.Context, e *Engine, c runtime.Container, was string) error {
	release, err := cs.Hold(ctx, c.ID)
	if err != nil {
		return err
	}
	defer release()
	r, known := cs.recordOf(c.ID)
	if !known && c.Shimmed() { // it has not run yet, but its host name is already fixed
		r, known = record{Engine: c.Engine, Name: c.Name, Owner: c.ID}, true
	}
	was = cmp.Or(was, r.Name)
	owned := r.Engine == e.Name || r.Engine == "" && e.RenamesPlugins
	if !known || was == c.Name || c.Infra || !owned {
		return nil
	}
	if err := cs.claimRenamed(ctx, c); err != nil {
		return err
	}
	now := cs.ownNames(runtime.Container{Name: c.Name, Labels: c.Labels})
	for _, old := range cs.ownNames(runtime.Container{Name: was, Labels: c.Labels}) {
		isOld := func(name string) bool { return cs.sameName(name, old) }
		if slices.ContainsFunc(now, isOld) {
			continue
		}
		r.Renamed = r.Renamed || c.Shimmed() && (isOld(qualified(c)) || isOld(c.Hostname))
		if slices.ContainsFunc(r.Names, isOld) {
			r.Names = append(slices.DeleteFunc(r.Names, isOld), now...)
		}
		var records []dns.Record
		for _, had := range cs.Names.Records(c.ID) {
			if isOld(had.Name) && len(now) > 0 {
				records = append(records, dns.Record{Name: now[0], OwnerID: c.ID, Addr: had.Addr, Hosts: had.Hosts})
			}
		}
		err := cs.Names.Add(ctx, records)
		if err == nil && !slices.ContainsFunc(r.aliases(c), isOld) {
			err = cs.Names.Unregister(ctx, c.ID, old, netip.Addr{})
		}
		if err != nil {
			return err
		}
	}
	r.Name = c.Name
	cs.saveRecord(c.ID, r)
	return nil
}
