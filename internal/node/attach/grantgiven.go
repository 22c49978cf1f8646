package attach

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
)

const (
	// keyGiven is the state file's key for the given addresses. A new daemon does not know the other hosts' members yet.
	keyGiven = "policy/given"
	// holdTime is how long an address counts as given after its member has gone. The allocator keeps it as long for a restart.
	holdTime = 30 * time.Second
)

// A member has an address that weave has given it, and that an entry covers.
type member struct {
	Host peer.Name `json:",omitzero"` // zero for a client
	ID   string
	Name string // for users
}

// given holds the members at the addresses that this host's entries cover.
type given struct {
	members map[netip.Addr]member
	missed  map[netip.Addr]time.Time // since when a member is known to have gone
}

// noteGiven updates the members within some subnets. It keeps those of a host that is away.
func (k *Granter) noteGiven(now time.Time, within []netip.Prefix) {
	all := k.membersIn(within)
	missed := map[netip.Addr]time.Time{}
	v := k.View()
	for a, m := range k.given.members {
		if _, present := all[a]; present || !contains(within, a) {
			continue
		}
		if m.Host.IsZero() || v.Peer(m.Host) != nil || slices.Contains(v.Gone, m.Host) {
			since, known := k.given.missed[a]
			if !known {
				since = now
			}
			if now.Sub(since) >= holdTime {
				continue
			}
			missed[a] = since
		}
		all[a] = m
	}
	switch {
	case maps.Equal(all, k.given.members):
	case len(all) == 0:
		k.Store.Keep(store.Save{Key: keyGiven})
	default:
		k.Store.KeepJSON(keyGiven, all)
	}
	k.given = given{all, missed}
}

// membersIn returns the members that have an address in some subnets now.
func (k *Granter) membersIn(within []netip.Prefix) map[netip.Addr]member {
	all := map[netip.Addr]member{}
	if len(within) == 0 {
		return all
	}
	for key, e := range k.Table.All() {
		for _, a := range slices.Concat(e.Addrs, e.LinkLocal) {
			if !contains(within, a) {
				continue
			}
			entry := members.EntryOf(new(k.Table.ForFilter(key, e)))
			m := member{Host: key.Origin, ID: key.ID, Name: entry.Name + " on " + entry.Host()}
			switch entry.Kind {
			case api.EndClient:
				m.Name = "the client " + entry.Name
			case api.EndHost:
				m.Name = "the host " + entry.Name
			}
			if other, twice := all[a]; !twice || m.Name < other.Name {
				all[a] = m
			}
		}
	}
	return all
}

// addrs returns the given addresses, sorted.
func (g given) addrs() []netip.Addr {
	return slices.SortedFunc(maps.Keys(g.members), netip.Addr.Compare)
}
