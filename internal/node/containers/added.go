package containers

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"

	"weave.example/weave/dns"
)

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
	if len(addrs) == 0 {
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

// forgetAdded deletes what dns-remove matches from the records. An empty owner, name or list of addresses matches everything.
func (cs *Containers) forgetAdded(ctx context.Context, owner, name string, addrs []netip.Addr) error {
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
			return err
		}
		if r, _ := cs.recordOf(id); forget(&r) {
			cs.saveRecord(id, r)
		}
		release()
	}
	return nil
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
