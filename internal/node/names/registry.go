package names

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
)

// namePrefix is the key prefix of local names in the state file. Names outlive a restart of the daemon, as containers do.
const namePrefix = "name/"

// savedName is the stored form of a record.
type savedName struct {
	Boot string
	dns.Record
}

// key identifies a record in the state file. NUL separates the parts, which never contain one.
type key struct {
	ownerID, name string // name is canonical
	addr          netip.Addr
}

func keyOf(r dns.Record) key { return key{r.OwnerID, dns.Canonical(r.Name), r.Addr} }

func (k key) String() string { return keysOf(k.ownerID) + k.name + "\x00" + k.addr.String() }

// keysOf returns the key prefix of an owner ID.
func keysOf(ownerID string) string { return namePrefix + ownerID + "\x00" }

func parseKey(text string) (key, bool) {
	parts := strings.Split(strings.TrimPrefix(text, namePrefix), "\x00")
	if len(parts) != 3 {
		return key{}, false
	}
	addr, err := netip.ParseAddr(parts[2])
	return key{parts[0], parts[1], addr}, err == nil
}

// Record is a name that is registered on this host.
type Record struct {
	Name string // canonical
	Addr netip.Addr
}

// Registered returns the local names of an owner ID.
func (l *Loop) Registered(ownerID string) ([]Record, error) {
	if l == nil {
		return nil, nil
	}
	keys, err := l.saved(ownerID, "")
	out := make([]Record, 0, len(keys))
	for _, k := range keys {
		out = append(out, Record{k.name, k.addr})
	}
	return out, err
}

// Of returns the local names of an owner ID, both with and without the domain.
func (l *Loop) Of(ownerID string) []string {
	all, err := l.Registered(ownerID)
	if err != nil {
		l.Log.Warn("names cannot be listed", "err", err)
		return nil
	}
	var out []string
	for _, r := range all {
		if slices.Contains(out, r.Name) {
			continue
		}
		out = append(out, r.Name)
		if short, ok := strings.CutSuffix(r.Name, "."+dns.Canonical(l.Cfg.Domain.String())); ok {
			out = append(out, short)
		}
	}
	slices.Sort(out)
	return out
}

// saved returns the stored keys with the given owner ID and canonical name. An empty string matches everything.
func (l *Loop) saved(ownerID, name string) ([]key, error) {
	prefix := namePrefix
	if ownerID != "" {
		prefix = keysOf(ownerID) + name
	}
	if ownerID != "" && name != "" {
		prefix += "\x00"
	}
	saves, err := l.Store.List(prefix)
	if err != nil {
		return nil, err
	}
	var out []key
	for _, s := range saves {
		if k, ok := parseKey(s.Key); ok && (name == "" || k.name == name) {
			out = append(out, k)
		}
	}
	return out, nil
}

// Add saves records and then registers them.
func (l *Loop) Add(ctx context.Context, records []dns.Record) error {
	records = slices.DeleteFunc(records, func(r dns.Record) bool { return !l.Cfg.Domain.Holds(dns.Canonical(r.Name)) })
	saves := make([]store.Save, 0, len(records))
	for i := range records {
		value, err := json.Marshal(savedName{l.Boot, records[i]})
		if err != nil {
			return err
		}
		saves = append(saves, store.Save{Key: keyOf(records[i]).String(), Value: value})
	}
	if len(records) == 0 {
		return nil
	}
	if err := l.Store.Update(saves); err != nil {
		return err
	}
	defer func() {
		for _, r := range records {
			l.Changed(r.OwnerID)
		}
	}()
	r, err := l.Call(ctx, dns.Add{Records: records})
	if err == nil && r.Fault != "" {
		for i := range saves {
			saves[i].Value = nil
		}
		l.Store.Keep(saves...)
		err = api.BadRequest(r.Fault)
	}
	return err
}

// Register registers each name for each address.
func (l *Loop) Register(ctx context.Context, ownerID string, names []string, list []netip.Prefix) error {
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
func (l *Loop) Unregister(ctx context.Context, ownerID, name string, addr netip.Addr) error {
	name = dns.Canonical(name)
	all, err := l.saved(ownerID, name)
	if err != nil {
		return err
	}
	var gone []store.Save
	var ownerIDs []string
	for _, k := range all {
		if !addr.IsValid() || k.addr == addr {
			gone, ownerIDs = append(gone, store.Save{Key: k.String()}), append(ownerIDs, k.ownerID)
		}
	}
	if len(gone) > 0 {
		l.Store.Keep(gone...)
		defer l.Changed(ownerIDs...)
	}
	_, err = l.Call(ctx, dns.Remove{OwnerID: ownerID, Name: name, Addr: addr})
	return err
}

// UnregisterNames removes a holder's names for the listed addresses, or all its names if list is nil.
func (l *Loop) UnregisterNames(ctx context.Context, ownerID string, list []netip.Prefix) {
	if l == nil || ownerID == "" {
		return
	}
	gone := make([]netip.Addr, 0, len(list))
	for _, p := range list {
		gone = append(gone, p.Addr())
	}
	if list == nil {
		gone = append(gone, netip.Addr{})
	}
	for _, a := range gone {
		if err := l.Unregister(ctx, ownerID, "", a); err != nil && ctx.Err() == nil {
			l.Log.Warn("names were not removed", "ident", ownerID, "err", err)
		}
	}
}

// Restore registers the saved names again after a restart. It deletes those of an earlier boot or of holders that are no longer alive.
func (l *Loop) Restore(ctx context.Context, alive func(ownerID string) bool) error {
	if l == nil {
		return nil
	}
	all, err := l.Store.List(namePrefix)
	if err != nil {
		return err
	}
	var records []dns.Record
	for _, s := range all {
		var r savedName
		if err := json.Unmarshal(s.Value, &r); err != nil || r.Boot != l.Boot || !alive(r.OwnerID) {
			l.Store.Keep(store.Save{Key: s.Key})
			continue
		}
		records = append(records, r.Record)
	}
	return l.Add(ctx, records)
}

// Check returns an error if one of the names cannot be registered.
func (l *Loop) Check(names []string) error {
	if l == nil && len(names) > 0 {
		return api.BadRequest("names are switched off (--no-dns)")
	}
	for _, name := range names {
		if _, err := dns.ParseDomain(l.Cfg.Domain.Qualify(name)); err != nil {
			return api.BadRequest(fmt.Sprintf("invalid name %q: it has labels of letters, digits, hyphens and underscores", name))
		}
	}
	return nil
}

// Foreign returns a warning for each name outside the domain.
func (l *Loop) Foreign(names []string) (warnings []string) {
	for _, name := range l.Qualify(names) {
		if domain := l.Cfg.Domain; !domain.Holds(dns.Canonical(name)) {
			warnings = append(warnings, fmt.Sprintf("the name %s is not registered: names of this network end in %s", name, domain))
		}
	}
	return warnings
}

// Qualify appends the domain to single-label names and drops empty ones.
func (l *Loop) Qualify(names []string) []string {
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
func (l *Loop) Len() int { return l.index.Len() }

// Lookup returns the records of a name, given in short or full form.
func (l *Loop) Lookup(name string) []dns.Record {
	if l == nil {
		return nil
	}
	set := l.index.Name([]byte(dns.Canonical(l.Cfg.Domain.Qualify(strings.TrimSuffix(name, ".")))))
	if set == nil {
		return nil
	}
	out := make([]dns.Record, len(set.Entries))
	for i, e := range set.Entries {
		out[i] = *e.Record
	}
	return out
}

// At returns a holder's names for an address.
func (l *Loop) At(ownerID string, a netip.Addr) []string {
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

// NameServer implements api.Names.
func (l *Loop) NameServer() (string, netip.AddrPort) { return l.Cfg.Domain.String(), l.address }

// HostNameServer implements api.Names.
func (l *Loop) HostNameServer() netip.AddrPort { return l.host }

// Report returns the DNS part of status and report.
func (l *Loop) Report() *api.DNS {
	d := &api.DNS{
		Domain: l.Cfg.Domain.String(), Upstream: []string{}, TTL: int(l.Cfg.TTL.Seconds()),
		Entries: []api.DNSEntry{},
	}
	if l.address.IsValid() {
		d.Address = l.address.String()
	}
	for _, at := range l.upstreams.Servers() {
		text := at.String()
		if at.Port() == config.PortDNS {
			text = at.Addr().String()
		}
		d.Upstream = append(d.Upstream, text)
	}
	for _, e := range l.index.Entries() {
		out := api.DNSEntry{
			Hostname: e.Name + ".", Origin: e.Origin.String(), ContainerID: e.OwnerID, Address: e.Addr.String(), Version: int(e.Version),
		}
		if e.Dead {
			out.Tombstone = e.Died.Unix()
		}
		d.Entries = append(d.Entries, out)
	}
	return d
}
