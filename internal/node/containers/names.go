package containers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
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

// register registers an owner's names for its addresses. c is nil for a plain namespace.
func (cs *Containers) register(ctx context.Context, owner string, _ *runtime.Container, names []string, list []netip.Prefix) error {
	return cs.Names.Register(ctx, owner, cs.Names.Qualify(names), list)
}

// hostName returns the host name of a target if that name has a domain.
func hostName(target string) []string {
	host, err := netlink.Hostname(target)
	if err != nil || !strings.Contains(host, ".") {
		return nil
	}
	return []string{host}
}

// namesOf returns ownNames, or nothing if containers are not to get names.
func (cs *Containers) namesOf(c runtime.Container) []string {
	if cs.Cfg.Engines.WithoutDNS {
		return nil
	}
	return cs.ownNames(c)
}

// ownNames returns a container's DNS names. The first is its host name if that has a domain, or else the name that the proxy would have
// given it. The others are its aliases in its engine's networks.
func (cs *Containers) ownNames(c runtime.Container) []string {
	if cs.Names == nil {
		return nil
	}
	domain := cs.Cfg.Names.Domain
	names := []string{qualified(c)}
	r, _ := cs.recordOf(c.ID)
	if names[0] == "" || r.Renamed {
		names = nil
		if name, ok := cs.Cfg.Engines.Naming.Hostname(c.Name, c.Labels); ok {
			names = append(names, domain.Complete(name))
		}
	}
	for _, alias := range r.aliases(c) {
		name := domain.Complete(alias)
		if _, err := dns.ParseDomain(name); err != nil {
			cs.Log.Info("an alias of a container cannot be a name here", "container", c.Name, "alias", alias, "err", err)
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

// AddName implements api.Names.
func (cs *Containers) AddName(ctx context.Context, req api.NameRequest) error {
	p, err := cs.nameLocation(ctx, req)
	if err := cmp.Or(err, p.notRunning()); err != nil {
		return err
	}
	names := []string{cs.Cfg.Names.Domain.Qualify(req.Name)}
	switch {
	case req.Name == "" && p.container != nil:
		names = cs.Names.Qualify([]string{qualified(*p.container)})
	case req.Name == "":
		names = hostName(req.Target)
	}
	addrs := req.Addrs
	if len(addrs) == 0 {
		list := cs.Ports.Of(p.owner)
		if len(list) == 0 {
			return api.BadRequest(fmt.Sprintf("%s is not attached: give the addresses that the name is for", req.Target))
		}
		addrs = addrsOf(addressesOf(list))
		if r, ok := cs.recordOf(p.nameOwner); ok && p.container != nil { // keep the name for the container's next start
			r.add(nil, names)
			cs.saveRecord(p.nameOwner, r)
		}
	}
	var services []dns.Service
	for _, s := range req.Services {
		services = append(services, dns.Service(s))
	}
	var records []dns.Record
	for _, name := range names {
		for _, a := range addrs {
			records = append(records, dns.Record{Name: name, OwnerID: p.nameOwner, Addr: a.Unmap(), Services: services})
		}
	}
	return cs.Names.Add(ctx, records)
}

// RemoveName implements api.Names.
func (cs *Containers) RemoveName(ctx context.Context, req api.NameRequest) error {
	owner, name := "", req.Name
	if name != "" {
		name = cs.Cfg.Names.Domain.Qualify(name)
	}
	if req.Target != "" {
		p, err := cs.nameLocation(ctx, req)
		if err != nil {
			return err
		}
		owner = p.nameOwner
		if r, ok := cs.recordOf(owner); ok && p.container != nil && len(req.Addrs) == 0 {
			r.Names = slices.DeleteFunc(r.Names, func(had string) bool { return name == "" || cs.sameName(had, name) })
			cs.saveRecord(owner, r)
		}
	}
	if len(req.Addrs) == 0 {
		return cs.Names.Unregister(ctx, owner, name, netip.Addr{})
	}
	for _, a := range req.Addrs {
		if err := cs.Names.Unregister(ctx, owner, name, a.Unmap()); err != nil {
			return err
		}
	}
	return nil
}

// nameLocation finds the owner of a request's names. If the target is not a container or namespace, its text becomes the owner ID. With
// req.Known set, such an owner must already have names.
func (cs *Containers) nameLocation(ctx context.Context, req api.NameRequest) (location, error) {
	target := req.Target
	if target == "" || target == api.Extern {
		return location{owner: api.Extern, nameOwner: api.Extern}, nil
	}
	p, err := cs.locate(ctx, target)
	if refused, ok := errors.AsType[*api.StatusError](err); errors.Is(err, netlink.ErrNoTarget) || (ok && refused.Code == http.StatusBadRequest) {
		owner := cs.Ports.Named(target)
		if owner == "" {
			owner = target
			if req.Known && len(cs.Names.Registered(target)) == 0 {
				return location{}, UserError(err)
			}
		}
		return location{owner: owner, nameOwner: owner}, nil
	}
	return p, UserError(err)
}

// sameName reports whether the short or qualified name a equals the qualified name b.
func (cs *Containers) sameName(a, b string) bool {
	return dns.Canonical(cs.Cfg.Names.Domain.Qualify(a)) == dns.Canonical(b)
}

// stopNames unregisters the names of a container that has exited. Names from a plugin are removed with their ports instead, because on a
// restart Podman sets up the new ports before it reports the exit.
func (cs *Containers) stopNames(ctx context.Context, id string) {
	if !cs.uses(id, ports.Plugin) {
		cs.Names.UnregisterNames(ctx, id, nil)
	}
}

// followRename updates a container's DNS name to its current name in the engine.
func (cs *Containers) followRename(ctx context.Context, e *engine, id, was string) {
	// Serialize renames, or an older name could be applied last. Do not lock the container itself yet, because Podman's response may wait
	// for its hook.
	release, err := cs.Hold(ctx, "rename "+id)
	if err != nil {
		return
	}
	defer release()
	c, err := e.client.Inspect(ctx, id)
	if err == nil {
		cs.noteLocalNames(c)
		err = cs.rename(ctx, e, c, was)
	}
	if err != nil && ctx.Err() == nil && !errors.Is(err, runtime.ErrNoContainer) {
		cs.Log.Warn("a renamed container has not got its new name", "id", id, "err", err)
	}
}

// rename replaces the DNS name derived from the container's earlier name was; "" means the recorded name. Aliases and names added by hand
// stay.
func (cs *Containers) rename(ctx context.Context, e *engine, c runtime.Container, was string) error {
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
		var err error
		for _, had := range cs.Names.Registered(c.ID) {
			if err == nil && isOld(had.Name) {
				err = cs.Names.Register(ctx, c.ID, now, []netip.Prefix{netip.PrefixFrom(had.Addr, 0)})
			}
		}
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
