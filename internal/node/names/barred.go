package names

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"weave.example/weave/dns"
)

// Containers from before a join may start again at any time, as at a boot. They must not become replicas of the network's by accident.

const keyBarred = "dns/barred"

// A Scope holds canonical names, sorted, for the addresses in some subnets. Without subnets it applies to all addresses.
type Scope struct {
	Subnets []netip.Prefix
	Names   []string
}

// bar keeps names from some owners. It is saved as JSON.
type bar struct {
	mu     sync.Mutex
	Scopes []Scope           // the first that has an address applies
	Owners map[string]string // the first name that each was refused, or ""
}

func (l *Server) loadBar() {
	if text, saved := l.Store.Get(keyBarred); saved && json.Unmarshal(text, &l.bar) != nil {
		l.Log.Warn("cannot read which names the containers from before the join must leave to the network; they get all")
	}
}

// Bar takes the names of the scopes from some owners for good. It replaces an earlier bar.
func (l *Server) Bar(ctx context.Context, ownerIDs []string, scopes []Scope) (err error) {
	if len(ownerIDs) == 0 {
		return nil
	}
	l.bar.mu.Lock()
	l.bar.Scopes = scopes
	l.bar.Owners = map[string]string{}
	for _, id := range ownerIDs {
		l.bar.Owners[id] = ""
	}
	l.Store.KeepJSON(keyBarred, &l.bar)
	l.bar.mu.Unlock()
	for _, id := range ownerIDs {
		allowed := l.allowed(l.Records(id))
		if l.Refused()[id] != "" {
			err = errors.Join(err, l.Unregister(ctx, id, "", netip.Addr{}), l.Add(ctx, allowed))
		}
	}
	return err
}

// Refused returns, by owner ID, a name that Bar has kept from each.
func (l *Server) Refused() map[string]string {
	if l == nil {
		return nil
	}
	l.bar.mu.Lock()
	defer l.bar.mu.Unlock()
	refused := maps.Clone(l.bar.Owners)
	maps.DeleteFunc(refused, func(_, name string) bool { return name == "" })
	return refused
}

// allowed returns the records without the barred names.
func (l *Server) allowed(records []dns.Record) (out []dns.Record) {
	l.bar.mu.Lock()
	defer l.bar.mu.Unlock()
	if len(l.bar.Owners) == 0 {
		return records
	}
	for _, r := range records {
		refuses := func(name string) bool { return l.refuses(r.OwnerID, dns.Canonical(name), r.Addr) }
		if !refuses(r.Name) {
			r.Hosts = slices.DeleteFunc(slices.Clone(r.Hosts), refuses)
			out = append(out, r)
		}
	}
	return out
}

// refuses reports whether an owner must not have a name at an address, and notes that. l.bar.mu must be held.
func (l *Server) refuses(ownerID, name string, a netip.Addr) bool {
	first, barred := l.bar.Owners[ownerID]
	at := slices.IndexFunc(l.bar.Scopes, func(s Scope) bool {
		return len(s.Subnets) == 0 || slices.ContainsFunc(s.Subnets, func(p netip.Prefix) bool { return p.Contains(a) })
	})
	if !barred || at < 0 {
		return false
	}
	_, taken := slices.BinarySearch(l.bar.Scopes[at].Names, name)
	if taken && first == "" {
		l.bar.Owners[ownerID] = name
		l.Store.KeepJSON(keyBarred, &l.bar)
	}
	return taken
}
