package containers

import (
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

// ownName returns the host name of a target if that name has a domain.
func (cs *Containers) ownName(target string) []string {
	host, err := netlink.Hostname(target)
	if err != nil || !strings.Contains(host, ".") {
		return nil
	}
	return []string{host}
}

// AddName implements api.Names.
func (cs *Containers) AddName(ctx context.Context, req api.NameRequest) error {
	p, err := cs.nameLocation(ctx, req)
	if err == nil {
		err = p.notRunning()
	}
	if err != nil {
		return err
	}
	names := []string{cs.Cfg.Names.Domain.Qualify(req.Name)}
	switch {
	case req.Name == "" && p.container != nil:
		names = cs.Names.Qualify([]string{qualified(*p.container)})
	case req.Name == "":
		names = cs.ownName(req.Target)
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
			records = append(records, dns.Record{Name: name, Ident: p.nameOwner, Addr: a.Unmap(), Services: services})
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
			if saved, _ := cs.Names.Registered(target); req.Known && len(saved) == 0 {
				return location{}, UserError(err)
			}
		}
		return location{owner: owner, nameOwner: owner}, nil
	}
	if err != nil {
		return p, UserError(err)
	}
	return p, nil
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
