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

// Alive tells of idents whether what their names stand for is there: an attached namespace or
// container, or something that is neither.
func (cs *Containers) Alive() func(ident string) bool {
	return func(ident string) bool {
		if runtime.IsEngineID(ident) {
			if c, ok := cs.recall(ident); ok {
				ident = c.Ident
			}
		} else if !strings.HasPrefix(ident, "net:[") {
			return true
		}
		return cs.Ports.Has(ident)
	}
}

// ownName is what a container calls itself, if that has a domain part.
func (cs *Containers) ownName(target string) []string {
	host, err := netlink.Hostname(target)
	if err != nil || !strings.Contains(host, ".") {
		return nil
	}
	return []string{host}
}

// AddName implements api.Names.
func (cs *Containers) AddName(ctx context.Context, req api.NameRequest) error {
	p, err := cs.namePlace(ctx, req)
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
		list := cs.Ports.Of(p.ident)
		if len(list) == 0 {
			return api.BadRequest(fmt.Sprintf("%s is not attached: give the addresses that the name is for", req.Target))
		}
		addrs = addrsOf(addressesOf(list))
		if r, ok := cs.recall(p.nameIdent); ok && p.container != nil { // for its next start
			r.ask(nil, names)
			cs.remember(p.nameIdent, r)
		}
	}
	var services []dns.Service
	for _, s := range req.Services {
		services = append(services, dns.Service(s))
	}
	var records []dns.Record
	for _, name := range names {
		for _, a := range addrs {
			records = append(records, dns.Record{Name: name, Ident: p.nameIdent, Addr: a.Unmap(), Services: services})
		}
	}
	return cs.Names.Add(ctx, records)
}

// RemoveName implements api.Names.
func (cs *Containers) RemoveName(ctx context.Context, req api.NameRequest) error {
	ident, name := "", req.Name
	if name != "" {
		name = cs.Cfg.Names.Domain.Qualify(name)
	}
	if req.Target != "" {
		p, err := cs.namePlace(ctx, req)
		if err != nil {
			return err
		}
		ident = p.nameIdent
		if r, ok := cs.recall(ident); ok && p.container != nil && len(req.Addrs) == 0 {
			r.Names = slices.DeleteFunc(r.Names, func(had string) bool { return name == "" || cs.sameName(had, name) })
			cs.remember(ident, r)
		}
	}
	if len(req.Addrs) == 0 {
		return cs.Names.Unregister(ctx, ident, name, netip.Addr{})
	}
	for _, a := range req.Addrs {
		if err := cs.Names.Unregister(ctx, ident, name, a.Unmap()); err != nil {
			return err
		}
	}
	return nil
}

// namePlace is what names are about: an attached place, or the text itself where
// that is no namespace, if it may be any or holds names already.
func (cs *Containers) namePlace(ctx context.Context, req api.NameRequest) (place, error) {
	target := req.Target
	if target == "" || target == api.Extern {
		return place{ident: api.Extern, nameIdent: api.Extern}, nil
	}
	p, err := cs.locate(ctx, target)
	if refused, ok := errors.AsType[*api.StatusError](err); errors.Is(err, netlink.ErrNoTarget) || (ok && refused.Code == http.StatusBadRequest) {
		ident := cs.Ports.Named(target)
		if ident == "" {
			ident = target
			if saved, _ := cs.Names.Registered(target); req.Known && len(saved) == 0 {
				return place{}, UserError(err)
			}
		}
		return place{ident: ident, nameIdent: ident}, nil
	}
	if err != nil {
		return p, UserError(err)
	}
	return p, nil
}

// sameName reports whether a name, short or full, is the full name b.
func (cs *Containers) sameName(a, b string) bool {
	return dns.Canonical(cs.Cfg.Names.Domain.Qualify(a)) == dns.Canonical(b)
}

// stopNames removes the names of a container that has ended. Those from a plugin go with their ports: on a restart Podman sets up the new ports
// before it reports the end.
func (cs *Containers) stopNames(ctx context.Context, id string) {
	if !cs.uses(id, ports.Plugin) {
		cs.Names.UnregisterNames(ctx, id, nil)
	}
}
