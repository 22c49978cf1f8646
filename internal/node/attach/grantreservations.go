package attach

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
)

// prefixLists begins the state file's keys of other hosts' lists.
const prefixLists = "policy/reserved/"

// Limits of a list, which must fit into a call.
const (
	maxReservations = 256
	maxGiven        = 256
	maxName         = 80 // bytes
)

// A reservation keeps the addresses of a subnet for a container.
type reservation struct {
	Subnet netip.Prefix
	For    string // the container and its host
}

// A list holds one host's reservations. Hosts exchange it as JSON.
type list struct {
	Incarnation, Version uint64
	Reserved             []reservation `json:",omitempty"`
	Given                []netip.Addr  `json:",omitempty"` // among those; their members may ask for them again
}

func (l list) check() error {
	invalid := func(r reservation) bool { return !r.Subnet.IsValid() || len(r.For) > maxName }
	if len(l.Reserved) > maxReservations || len(l.Given) > maxGiven || slices.ContainsFunc(l.Reserved, invalid) {
		return api.Invalid("invalid list of reserved addresses")
	}
	return nil
}

// book holds the reservations of all hosts.
type book struct {
	changing sync.Mutex // keeps the allocator's copy in order
	sent     []netip.Prefix

	mu       sync.Mutex
	own      list
	others   map[peer.Name]list
	expected map[*[]netip.Prefix]bool // see Expect
	all      []netip.Prefix           // of these three
}

func (k *Granter) loadBook() {
	b := &k.book
	b.own.Incarnation = k.View().Self.Incarnation
	b.others = map[peer.Name]list{}
	b.expected = map[*[]netip.Prefix]bool{}
	store.Load(k.Store, prefixLists, func(id string, l list) bool {
		host, err := peer.ParseName(id)
		if err != nil || l.check() != nil {
			return false
		}
		b.others[host] = l
		return true
	})
}

// change changes the book, and then tells the allocator.
func (k *Granter) change(ctx context.Context, change func(*book)) {
	b := &k.book
	b.changing.Lock()
	defer b.changing.Unlock()
	b.mu.Lock()
	change(b)
	var all []netip.Prefix
	for _, l := range b.lists() {
		for _, r := range l.Reserved {
			all = append(all, r.Subnet)
		}
	}
	for entries := range b.expected {
		all = append(all, *entries...)
	}
	all = tidy(all)
	b.all = all
	b.mu.Unlock()
	if k.Allocator != nil && !slices.Equal(all, b.sent) && k.Allocator.Send(ctx, ipam.Reserve{Prefixes: all}) == nil {
		b.sent = all
	}
}

// lists returns the lists of all hosts. b.mu must be held.
func (b *book) lists() []list { return slices.AppendSeq([]list{b.own}, maps.Values(b.others)) }

// ownList returns this host's list.
func (k *Granter) ownList() list {
	k.book.mu.Lock()
	defer k.book.mu.Unlock()
	return k.book.own
}

// Reserves reports whether an address must not be chosen for a container that asks for any.
func (k *Granter) Reserves(a netip.Addr) bool {
	k.book.mu.Lock()
	defer k.book.mu.Unlock()
	return contains(k.book.all, a)
}

// Refusal returns an error if a label has reserved an address against those who ask for it.
func (k *Granter) Refusal(a netip.Addr) error {
	k.book.mu.Lock()
	defer k.book.mu.Unlock()
	for _, l := range k.book.lists() {
		i := slices.IndexFunc(l.Reserved, func(r reservation) bool { return r.Subnet.Contains(a) })
		if i >= 0 && !slices.Contains(l.Given, a) {
			return api.Invalid(fmt.Sprintf("the address %s is reserved by the label %s of %s: choose another, or remove that container",
				a, runtime.LabelAllow, spelling.Printable(l.Reserved[i].For, maxName, spelling.Marked)))
		}
	}
	return nil
}

// reservationsOf returns the reservations of some labels, one for each subnet.
func (k *Granter) reservationsOf(labels []label, zones []Zone) (all []reservation) {
	seen := map[netip.Prefix]bool{}
	for _, l := range labels {
		entries, _ := runtime.AllowedBy(map[string]string{runtime.LabelAllow: l.Value}) // a holder reports the error
		name := spelling.Printable(l.Name+" on "+k.View().Self.Nickname, maxName, spelling.Marked)
		for _, entry := range entries {
			for _, p := range []netip.Prefix{entry, k.accompanied(entry)} {
				if p.IsValid() && !seen[p] && reserves(p, zones) {
					seen[p] = true
					all = append(all, reservation{p, name})
				}
			}
		}
	}
	return all
}

// accompanied returns the IPv4 addresses whose holders get those of an entry as well, if any. It is the inverse of ipam.V6.
func (k *Granter) accompanied(entry netip.Prefix) netip.Prefix {
	if !k.V6.IsValid() || !runtime.Covers(netip.PrefixFrom(k.V6.Addr(), 96), entry) {
		return netip.Prefix{}
	}
	return netip.PrefixFrom(netip.AddrFrom4([4]byte(entry.Addr().AsSlice()[12:])), entry.Bits()-96)
}

// reserveOwn replaces this host's list, and returns its problems. k.mu must be held.
func (k *Granter) reserveOwn(ctx context.Context, labels []label, zones []Zone) (problems []string) {
	reserved := k.reservationsOf(labels, zones)
	if len(reserved) > maxReservations {
		problems = append(problems, fmt.Sprintf("weave may allocate %s to another container: the labels %s of a host reserve at most %d entries; join addresses to subnets",
			written(reserved[maxReservations].Subnet), runtime.LabelAllow, maxReservations))
		reserved = reserved[:maxReservations]
	}
	given := k.given.addrs()
	for _, l := range labels { // a container may list its own address
		r, _ := k.Records.Get(l.Owner)
		for _, p := range slices.Concat(r.Had, r.Places.Addresses()) {
			given = append(given, p.Addr())
		}
	}
	given = slices.DeleteFunc(given, func(a netip.Addr) bool {
		return !slices.ContainsFunc(reserved, func(r reservation) bool { return r.Subnet.Contains(a) })
	})
	given = given[:min(len(given), maxGiven)]
	k.change(ctx, func(b *book) {
		if !slices.Equal(reserved, b.own.Reserved) || !slices.Equal(given, b.own.Given) {
			b.own = list{b.own.Incarnation, b.own.Version + 1, reserved, given}
		}
	})
	return problems
}

// adopt replaces another host's list, unless that is newer.
func (k *Granter) adopt(ctx context.Context, host peer.Name, l list) {
	k.change(ctx, func(b *book) {
		had := b.others[host]
		if had.Incarnation == l.Incarnation && had.Version > l.Version {
			return
		}
		b.others[host] = l
		if len(l.Reserved) > 0 {
			k.Store.KeepJSON(prefixLists+host.String(), l)
		} else if len(had.Reserved) > 0 {
			k.Store.Keep(store.Save{Key: prefixLists + host.String()})
		}
	})
}

// listOf returns another host's list.
func (k *Granter) listOf(host peer.Name) list {
	k.book.mu.Lock()
	defer k.book.mu.Unlock()
	return k.book.others[host]
}
