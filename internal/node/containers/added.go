package containers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// AddName implements api.AddName.
func (cs *Containers) AddName(ctx context.Context, req api.NameRequest) (api.Warnings, error) {
	p, err := cs.nameLocation(ctx, req)
	if err := cmp.Or(err, p.notRunning()); err != nil {
		return nil, err
	}
	addrs := req.Addrs
	if len(addrs) == 0 {
		list := cs.Ports.Of(p.owner)
		if len(list) == 0 {
			return nil, api.Invalid(fmt.Sprintf("%s is not attached: give the addresses that the name is for", req.Target))
		}
		addrs = addrsOf(runtime.Remove(addressesOf(list), cs.absentIPv6(p.owner)))
	}
	like := dns.Record{OwnerID: p.nameOwner, Role: dns.Added}
	for _, s := range req.Services {
		like.Services = append(like.Services, dns.Service(s))
	}
	if err := cs.refuseCopy(p.nameOwner); err != nil {
		return nil, err
	}
	names, had := []string{cs.Cfg.Names.Domain.Qualify(req.Name)}, cs.Names.Records(p.nameOwner)
	if req.Name == "" {
		names, like.Role = cs.defaultNames(p, req.Target), dns.Own
	}
	var records []dns.Record
	switch {
	case p.container != nil: // its host names stay
		records = recordsFor(names, addrs, like, had)
	case len(names) > 0 || p.nameOwner == api.Extern:
		records = recordsFor(names, addrs, like, nil)
	default:
		records = extended(had, req.Addrs, like.Services)
	}
	if len(records) == 0 {
		return api.Warnings{req.Target + " has no name of its own to add; give one with -h"}, nil
	}
	if err := cs.Names.Add(ctx, records); err != nil {
		return nil, err
	}
	return cs.inAll(p, req), cs.keepAdded(ctx, p, names, like, req.Addrs)
}

// defaultNames returns the names that AddName takes if it is given none: a container's own name, or else the target's host name.
func (cs *Containers) defaultNames(p location, target string) []string {
	if c := p.container; c != nil {
		r, _ := cs.recordOf(c.ID)
		return cs.Names.Qualify([]string{cs.ownName(*c, r)})
	}
	return hostName(target)
}

// recordsFor returns a record like one for each name and address, merged with the earlier ones.
func recordsFor(names []string, addrs []netip.Addr, like dns.Record, had []dns.Record) (records []dns.Record) {
	for _, like.Name = range names {
		for _, a := range addrs {
			like.Addr = a.Unmap()
			r := merged(like, had)
			r.Services = like.Services
			records = append(records, r)
		}
	}
	return records
}

// extended returns a namespace's records with services, or for other addresses. Without addresses each name keeps its own. It returns nil
// if there is nothing to add.
func extended(had []dns.Record, addrs []netip.Addr, services []dns.Service) (records []dns.Record) {
	for _, r := range had {
		if r.Services = services; len(addrs) == 0 && len(services) > 0 {
			records = append(records, r)
		}
		for _, a := range addrs {
			if r.Addr = a.Unmap(); !slices.ContainsFunc(records, func(o dns.Record) bool { return o.Name == r.Name && o.Addr == r.Addr }) {
				records = append(records, r)
			}
		}
	}
	return records
}

// RemoveName implements api.RemoveName.
func (cs *Containers) RemoveName(ctx context.Context, req api.NameRequest) (warnings api.Warnings, _ error) {
	owner, name := "", req.Name
	if name != "" {
		name = cs.Cfg.Names.Domain.Qualify(name)
	}
	if req.Target != "" {
		p, err := cs.nameLocation(ctx, req)
		if err != nil {
			return nil, err
		}
		owner, warnings = p.nameOwner, cs.inAll(p, req)
	}
	had := cs.Names.Registered(owner)
	forgotten, err := cs.forgetAdded(ctx, owner, name, req.Addrs)
	if err != nil {
		return nil, err
	}
	addrs := req.Addrs
	if len(addrs) == 0 {
		addrs = []netip.Addr{{}} // it matches all
	}
	for _, a := range addrs {
		if a = a.Unmap(); !forgotten && !slices.ContainsFunc(had, func(r dns.Record) bool {
			return (name == "" || cs.sameName(r.Name, name)) && r.Addr == cmp.Or(a, r.Addr)
		}) {
			warnings = append(warnings, noName(req, a))
		}
		if err := cs.Names.Unregister(ctx, owner, name, a); err != nil {
			return nil, err
		}
	}
	return warnings, nil
}

// noName returns the warning of RemoveName for an address, which may be invalid.
func noName(req api.NameRequest, a netip.Addr) string {
	text := strings.TrimSpace("this host has registered no name " + req.Name)
	if req.Target != "" && req.Target != api.Extern {
		text += " of " + req.Target
	}
	if a.IsValid() {
		text += " for " + a.String()
	}
	return text + "; 'weave status dns' lists the names with their hosts"
}

// nameLocation finds the owner of a request's names. If the target is not a container or namespace, its text becomes the owner ID. With
// req.AnyOwner unset, such an owner must already have names.
func (cs *Containers) nameLocation(ctx context.Context, req api.NameRequest) (location, error) {
	target := req.Target
	if target == "" || target == api.Extern {
		return location{owner: api.Extern, nameOwner: api.Extern}, nil
	}
	p, err := cs.locate(ctx, target)
	if errors.Is(err, netlink.ErrNoTarget) || api.KindOf(err) == api.KindInvalid {
		owner := cs.Ports.Named(target)
		if owner == "" {
			owner = target
			if !req.AnyOwner && len(cs.Names.Registered(target)) == 0 {
				return location{}, UserError(err)
			}
		}
		return location{owner: owner, nameOwner: owner}, nil
	}
	return p, UserError(err)
}

// An extra is a name from dns-add that has services or a given address. It is registered again whenever its container starts.
type extra struct {
	Name     string
	Addr     netip.Addr    // invalid for all addresses of the container
	Foreign  bool          `json:",omitempty"` // Addr was not the container's, so the name does not depend on its addresses
	Role     dns.Role      `json:",omitempty"`
	Services []dns.Service `json:",omitempty"`
}

// keepAdded saves what dns-add gave a container for its next start. like has the role and the services. Without addrs the names are for all
// its addresses.
func (cs *Containers) keepAdded(ctx context.Context, p location, names []string, like dns.Record, addrs []netip.Addr) error {
	release, err := cs.Hold(ctx, p.nameOwner)
	if err != nil {
		return err
	}
	defer release()
	r, known := cs.recordOf(p.nameOwner)
	if c := p.container; !known && c != nil {
		r = record{Engine: c.Engine, Name: c.Name, Labels: c.Labels, Owner: c.ID}
	} else if !known {
		return nil
	}
	if len(addrs) == 0 && len(names) > 0 {
		if r.add(nil, names); like.Role == dns.Added && !cs.hasName(r.Added, names[0]) {
			r.Added = append(r.Added, names[0])
		}
		addrs = []netip.Addr{{}}
	}
	own := addrsOf(addressesOf(cs.Ports.Of(p.owner)))
	for _, name := range names {
		for _, a := range addrs {
			a = a.Unmap()
			r.Extras = slices.DeleteFunc(r.Extras, func(x extra) bool { return x.Addr == a && cs.sameName(x.Name, name) })
			if a.IsValid() || len(like.Services) > 0 {
				r.Extras = append(r.Extras, extra{name, a, a.IsValid() && !slices.Contains(own, a), like.Role, like.Services})
			}
		}
	}
	cs.saveRecord(p.nameOwner, r)
	return nil
}

// forgetAdded deletes what dns-remove matches from the records. An empty owner, name or list of addresses matches everything. It
// reports whether a record has changed.
func (cs *Containers) forgetAdded(ctx context.Context, owner, name string, addrs []netip.Addr) (changed bool, _ error) {
	ids := []string{owner}
	if owner == "" {
		ids = cs.recordedIDs()
	}
	matches := func(had string) bool { return name == "" || cs.sameName(had, name) }
	forget := func(r *record) bool {
		before := len(r.Names) + len(r.Added) + len(r.Extras)
		if len(addrs) == 0 {
			r.Names = slices.DeleteFunc(r.Names, func(had string) bool { return matches(had) && (owner != "" || slices.Contains(r.Added, had)) })
			r.Added = slices.DeleteFunc(r.Added, matches)
		}
		r.Extras = slices.DeleteFunc(r.Extras, func(x extra) bool {
			return matches(x.Name) && (len(addrs) == 0 || slices.ContainsFunc(addrs, func(a netip.Addr) bool { return a.Unmap() == x.Addr }))
		})
		return len(r.Names)+len(r.Added)+len(r.Extras) < before
	}
	for _, id := range ids {
		if r, _ := cs.recordOf(id); !forget(&r) { // do not wait for other containers
			continue
		}
		release, err := cs.Hold(ctx, id)
		if err != nil {
			return changed, err
		}
		if r, _ := cs.recordOf(id); forget(&r) {
			cs.saveRecord(id, r)
			changed = true
		}
		release()
	}
	return changed, nil
}

// recordedIDs returns the IDs of all recorded containers.
func (cs *Containers) recordedIDs() []string {
	cs.recording.Lock()
	defer cs.recording.Unlock()
	return slices.Collect(maps.Keys(cs.records))
}

// registerExtras registers a container's extras for those of its addresses that are in list, and for foreign ones.
func (cs *Containers) registerExtras(ctx context.Context, id string, list []netip.Prefix) error {
	r, _ := cs.recordOf(id)
	if len(r.Extras) == 0 || cs.Names == nil {
		return nil
	}
	var records []dns.Record
	had := cs.Names.Records(id)
	for _, x := range r.Extras {
		addrs := []netip.Addr{x.Addr}
		if !x.Foreign {
			addrs = slices.DeleteFunc(addrsOf(list), func(a netip.Addr) bool { return a != cmp.Or(x.Addr, a) })
		}
		for _, a := range addrs {
			records = append(records, merged(dns.Record{Name: x.Name, OwnerID: id, Addr: a, Role: x.Role, Services: x.Services}, had))
		}
	}
	return cs.Names.Add(ctx, records)
}
