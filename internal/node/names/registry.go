package names

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/store"
)

// namePrefix is the key prefix of local names in the state file, whose values are dns.Records. Names outlive a restart of the daemon, as
// containers do.
const namePrefix = "name/"

// HealthNew is the health of a container that its engine is still starting, so that it is not known whether it has a health check. Users do not
// see it.
const HealthNew = "new"

// ShownHealth returns a health as users see it.
func ShownHealth(health string) string {
	if health == HealthNew {
		return ""
	}
	return health
}

// registry is the Server's state for local names.
type registry struct {
	bar        bar
	publishing sync.Mutex // keeps Refresh from bringing back a removed record, and Add from bringing back an earlier health
}

// keyOf returns the key of a record in the state file. NUL separates the parts, which never contain one.
func keyOf(r dns.Record) string {
	return namePrefix + r.OwnerID + "\x00" + dns.Canonical(r.Name) + "\x00" + r.Addr.String()
}

// Registered returns the local records of an owner ID, with canonical names and without services.
func (l *Server) Registered(ownerID string) []dns.Record {
	if l == nil {
		return nil
	}
	return l.saved(ownerID, "")
}

// Of returns the local names of an owner ID, both with and without the domain.
func (l *Server) Of(ownerID string) []string {
	var names []string
	for _, r := range l.Registered(ownerID) {
		names = append(names, r.Name)
	}
	return l.Spellings(names)
}

// Spellings returns qualified names as Of does once they are registered. It leaves out wildcards, which do not identify their holders.
func (l *Server) Spellings(names []string) (out []string) {
	for i := 0; l != nil && i < len(names); i++ {
		if name := dns.Canonical(names[i]); !dns.IsWildcard(name) {
			out = append(out, name, strings.TrimSuffix(name, "."+string(l.Cfg.Domain)))
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// saved returns the stored records with the given owner ID and canonical name, from their keys. An empty string matches everything.
func (l *Server) saved(ownerID, name string) (out []dns.Record) {
	prefix := namePrefix
	if ownerID != "" {
		prefix += ownerID + "\x00" + name
	}
	if ownerID != "" && name != "" {
		prefix += "\x00"
	}
	for _, s := range l.Store.List(prefix) {
		parts := strings.Split(strings.TrimPrefix(s.Key, namePrefix), "\x00")
		if len(parts) != 3 || name != "" && parts[1] != name {
			continue
		}
		if addr, err := netip.ParseAddr(parts[2]); err == nil {
			out = append(out, dns.Record{OwnerID: parts[0], Name: parts[1], Addr: addr})
		}
	}
	return out
}

// Hosted returns the names that this host has registered.
func (l *Server) Hosted() (all []api.HostedName) {
	for _, r := range l.saved("", "") {
		all = append(all, api.HostedName{Name: r.Name, Address: r.Addr, Owner: r.OwnerID})
	}
	return all
}

// Add saves records and then registers them. If the core refuses one, it adds none, and those that were registered before stay.
func (l *Server) Add(ctx context.Context, records []dns.Record) error {
	records = slices.DeleteFunc(l.allowed(records), func(r dns.Record) bool { return !l.Cfg.Domain.Holds(dns.Canonical(r.Name)) })
	if len(records) == 0 {
		return nil
	}
	saves, undo := make([]store.Save, len(records)), make([]store.Save, len(records))
	for i, r := range records {
		saves[i].Key = keyOf(r)
		saves[i].Value, _ = json.Marshal(r) // cannot fail
		if undo[i].Key = saves[i].Key; l.serves(r) {
			undo[i].Value, _ = l.Store.Get(undo[i].Key)
		}
	}
	if err := l.Store.Update(saves); err != nil {
		return err
	}
	defer func() {
		for _, r := range records {
			l.changed(r.OwnerID)
		}
	}()
	l.publishing.Lock()
	defer l.publishing.Unlock()
	r, err := l.publish(ctx, records)
	if err == nil && r.Fault != "" {
		l.Store.Keep(undo...)
		err = api.Invalid(r.Fault)
	}
	return err
}

// serves reports whether the catalogue has a record with r's owner, name and address.
func (l *Server) serves(r dns.Record) bool {
	return slices.ContainsFunc(l.At(r.OwnerID, r.Addr), func(name string) bool { return dns.Canonical(name) == dns.Canonical(r.Name) })
}

// publish passes records to the core, with their owners' health. l.publishing must be held.
func (l *Server) publish(ctx context.Context, records []dns.Record) (dns.Reply, error) {
	for i := 0; l.HealthOf != nil && i < len(records); i++ {
		records[i].Health = l.HealthOf(records[i].OwnerID)
	}
	return l.Call(ctx, dns.Add{Records: records})
}

// Refresh publishes an owner's records again after its health has changed.
func (l *Server) Refresh(ctx context.Context, ownerID string) error {
	if l == nil {
		return nil
	}
	l.publishing.Lock()
	defer l.publishing.Unlock()
	_, err := l.publish(ctx, l.Records(ownerID))
	return err
}

// Records is like Registered, but returns the records as they were added.
func (l *Server) Records(ownerID string) (out []dns.Record) {
	if l == nil {
		return nil
	}
	store.Load(l.Store, namePrefix+ownerID+"\x00", func(_ string, r dns.Record) bool {
		out = append(out, r)
		return true
	})
	return out
}

// Register registers each name for each address.
func (l *Server) Register(ctx context.Context, ownerID string, names []string, list []netip.Prefix) error {
	if l == nil {
		return nil
	}
	var records []dns.Record
	for _, name := range names {
		for _, p := range list {
			records = append(records, dns.Record{Name: name, OwnerID: ownerID, Addr: p.Addr()})
		}
	}
	return l.Add(ctx, records)
}

// Unregister removes the matching local records. An empty string or an invalid address matches everything.
func (l *Server) Unregister(ctx context.Context, ownerID, name string, addr netip.Addr) error {
	name = dns.Canonical(name)
	var gone []store.Save
	var ownerIDs []string
	l.publishing.Lock()
	defer l.publishing.Unlock()
	for _, r := range l.saved(ownerID, name) {
		if !addr.IsValid() || r.Addr == addr {
			gone, ownerIDs = append(gone, store.Save{Key: keyOf(r)}), append(ownerIDs, r.OwnerID)
		}
	}
	if len(gone) > 0 {
		l.Store.Keep(gone...)
		defer l.changed(ownerIDs...)
	}
	_, err := l.Call(ctx, dns.Remove{OwnerID: ownerID, Name: name, Addr: addr})
	return err
}

// UnregisterAll removes all of a holder's names.
func (l *Server) UnregisterAll(ctx context.Context, ownerID string) {
	l.UnregisterNames(ctx, ownerID, []netip.Prefix{{}}) // an invalid address matches all
}

// UnregisterNames removes a holder's names for the listed addresses.
func (l *Server) UnregisterNames(ctx context.Context, ownerID string, list []netip.Prefix) {
	if l == nil || ownerID == "" {
		return
	}
	for _, p := range list {
		if err := l.Unregister(ctx, ownerID, "", p.Addr()); err != nil && ctx.Err() == nil {
			l.Log.Warn("cannot remove a container's names", "owner", ownerID, "err", err)
		}
	}
}

// Restore registers the saved names again after a restart. It deletes those of holders that are no longer alive.
func (l *Server) Restore(ctx context.Context, alive func(ownerID string) bool) error {
	if l == nil {
		return nil
	}
	var records []dns.Record
	store.Load(l.Store, namePrefix, func(_ string, r dns.Record) bool {
		keep := alive(r.OwnerID)
		if keep {
			records = append(records, r)
		}
		return keep
	})
	return l.Add(ctx, records)
}

// Check returns an error if one of the names cannot be registered.
func (l *Server) Check(names []string) error {
	if l == nil && len(names) > 0 {
		return api.Invalid("names are switched off (--no-dns)")
	}
	for _, name := range names {
		full := l.Cfg.Domain.Qualify(name)
		switch err := l.Cfg.Domain.Check(full); {
		case err != nil && dns.IsWildcard(full):
			return api.Invalid(err.Error())
		case err != nil:
			return api.Invalid(fmt.Sprintf("invalid name %q: labels may have only letters, digits, hyphens and underscores", name))
		}
	}
	return nil
}

// Foreign returns a warning for each name outside the domain.
func (l *Server) Foreign(names []string) (warnings []string) {
	for _, name := range l.Qualify(names) {
		if domain := l.Cfg.Domain; !domain.Holds(dns.Canonical(name)) {
			warnings = append(warnings, fmt.Sprintf("the name %s is not registered: names of this network end in %s", name, domain))
		}
	}
	return warnings
}

// Qualify appends the domain to single-label names and drops empty ones.
func (l *Server) Qualify(names []string) []string {
	var domain dns.Domain
	if l != nil {
		domain = l.Cfg.Domain
	}
	var out []string
	for _, name := range names {
		if name = strings.TrimSpace(name); name != "" {
			out = append(out, domain.Qualify(name))
		}
	}
	return out
}

// Len returns the number of live records on the network.
func (l *Server) Len() int { return l.index.Len() }

// Lookup returns the records of a name, given in short or full form. A full name without any gets those of its wildcard.
func (l *Server) Lookup(name string) []dns.Record {
	if l == nil {
		return nil
	}
	match, _ := l.index.Match(l.Cfg.Domain, []byte(dns.Canonical(name)), func(netip.Addr) bool { return true })
	set := l.setOf(string(match))
	if set == nil {
		return nil
	}
	out := make([]dns.Record, len(set.Entries))
	for i, e := range set.Entries {
		out[i] = *e.Record
	}
	return out
}

// Has reports whether a canonical name has a visible address.
func (l *Server) Has(name string, visible func(netip.Addr) bool) bool {
	set := l.setOf(name)
	return set != nil && slices.ContainsFunc(set.Entries, func(o dns.Owned) bool { return visible(o.Addr) })
}

func (l *Server) setOf(name string) *dns.Set {
	if l == nil {
		return nil
	}
	return l.index.Name([]byte(dns.Canonical(l.Cfg.Domain.Qualify(strings.TrimSuffix(name, ".")))))
}

// Fit returns the addresses whose holders are fit under all of some names, or all addresses if there are none.
func (l *Server) Fit(names []string, addrs []netip.Addr) []netip.Addr {
	fit := slices.Clone(addrs)
	for _, name := range names {
		if set := l.setOf(name); set != nil {
			fit = slices.DeleteFunc(fit, set.Unfit)
		}
	}
	if len(fit) == 0 {
		return addrs
	}
	return fit
}

// At returns a holder's names for an address.
func (l *Server) At(ownerID string, a netip.Addr) []string {
	if l == nil {
		return nil
	}
	var out []string
	for e := range l.index.At(a) {
		if e.OwnerID == ownerID && !slices.Contains(out, e.Name) {
			out = append(out, e.Name)
		}
	}
	return out
}

// NameServer returns the domain, and the name server's address for containers.
func (l *Server) NameServer() (string, netip.AddrPort) { return l.Cfg.Domain.String(), l.address }

// OnChange subscribes to changes of this host's names. f gets their owners' IDs, and must not block. OnChange must be called before Run.
func (l *Server) OnChange(f func(ownerIDs ...string)) { l.onChange = append(l.onChange, f) }

func (l *Server) changed(ownerIDs ...string) {
	for _, f := range l.onChange {
		f(ownerIDs...)
	}
}
