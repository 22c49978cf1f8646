package migrate

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/util/wait"
)

// copyOwner is the owner ID of the names that a gateway has copied.
const copyOwner = "weave:gateway"

// A network drops a host's names with the host. So a host first registers a notice, a name for noticeAddr, which makes the gateway keep its
// names on both sides until it is back.
var noticeAddr = netip.MustParseAddr("127.0.67.83")

const (
	noticeTimeout = 3 * time.Second  // for the gateway's copies to appear
	holdTime      = 30 * time.Second // for a host to arrive on the other side
	arrivalTime   = 2 * time.Second  // for all its names to follow the first
)

// A binding is a canonical name with an IPv4 address.
type binding struct {
	Name string
	Addr netip.Addr
}

// An entry is a binding that the host Origin has registered.
type entry struct {
	binding
	Origin, Owner string
	away          bool // Origin has left weave, which keeps its names for a while
}

// liveEntries returns the entries that a name server of Weave Net could answer with.
func liveEntries(list []api.DNSEntry) (live []entry) {
	for _, e := range list {
		if a, _ := netip.ParseAddr(e.Address); a.Is4() && e.Tombstone == 0 {
			live = append(live, entry{binding{dns.Canonical(e.Hostname), a}, e.Origin, e.ContainerID, e.Health == dns.Away})
		}
	}
	return live
}

// auxiliary reports whether an entry exists only for the migration.
func (e entry) auxiliary() bool { return e.Owner == copyOwner || e.Addr == noticeAddr }

// namesOf returns a host's own entries.
func namesOf(host string, all []entry) []entry {
	return slices.DeleteFunc(slices.Clone(all), func(e entry) bool { return e.Origin != host || e.auxiliary() })
}

// A catalogue is the names of one of the two networks.
type catalogue interface {
	entries(ctx context.Context) ([]entry, error)
	add(ctx context.Context, owner string, b binding) error
	remove(ctx context.Context, owner string, b binding) error
}

// ownCatalogue is weave's catalogue, within its daemon. It hides the names of separate networks.
type ownCatalogue struct{ *names.Server }

func (c ownCatalogue) entries(context.Context) ([]entry, error) {
	return slices.DeleteFunc(liveEntries(c.Entries()), func(e entry) bool { return !e.auxiliary() && !c.Shows(0, netip.Addr{}, e.Addr) }), nil
}

func (c ownCatalogue) add(ctx context.Context, owner string, b binding) error {
	return c.Add(ctx, []dns.Record{{Name: b.Name, OwnerID: owner, Addr: b.Addr}})
}

func (c ownCatalogue) remove(ctx context.Context, owner string, b binding) error {
	return c.Unregister(ctx, owner, b.Name, b.Addr)
}

// daemonCatalogue is weave's catalogue, for a command.
type daemonCatalogue struct{ *client.Client }

func (c daemonCatalogue) entries(ctx context.Context) ([]entry, error) {
	list, err := client.Get(ctx, c.Client, api.ListNames)
	return liveEntries(list), err
}

func (c daemonCatalogue) add(ctx context.Context, owner string, b binding) error {
	return client.Do(ctx, c.Client, api.AddName, api.NameRequest{Target: owner, Name: b.Name, Addrs: []netip.Addr{b.Addr}})
}

func (c daemonCatalogue) remove(ctx context.Context, owner string, b binding) error {
	return client.Do(ctx, c.Client, api.RemoveName, api.NameRequest{Target: owner, Name: b.Name, Addrs: []netip.Addr{b.Addr}})
}

// giveNotice tells the gateway that this host is about to leave a network, and waits for the copies of its names. If that fails, they are
// unknown for a moment.
func giveNotice(ctx context.Context, c catalogue, s snapshot) {
	ctx, cancel := context.WithTimeout(ctx, noticeTimeout)
	defer cancel()
	if s.DNS == nil || c.add(ctx, api.Extern, binding{dns.Canonical("weave-moving." + s.DNS.Domain), noticeAddr}) != nil {
		return
	}
	wait.Until(ctx, pollInterval, func() bool {
		all, err := c.entries(ctx)
		copied := bindings(all, func(e entry) bool { return e.Owner == copyOwner })
		return err != nil || !slices.ContainsFunc(namesOf(s.Router.Name, all), func(e entry) bool { return !copied[e.binding] })
	})
}

// removeAuxiliary removes a host's copies and notices.
func removeAuxiliary(ctx context.Context, c catalogue, host string) error {
	all, err := c.entries(ctx)
	for _, e := range all {
		if e.Origin == host && e.auxiliary() {
			err = errors.Join(err, c.remove(ctx, e.Owner, e.binding))
		}
	}
	return err
}

func bindings(list []entry, keep func(entry) bool) map[binding]bool {
	set := map[binding]bool{}
	for _, e := range list {
		if keep(e) {
			set[e.binding] = true
		}
	}
	return set
}

// A mirror copies the names of each network to the other.
type mirror struct {
	self  string          // the gateway's peer name
	sides [2]catalogue    // Weave Net's and weave's
	held  map[string]hold // by host
}

// A hold has the names of a host that has given notice.
type hold struct {
	names []entry
	until time.Time
}

// sync brings the copies up to date. It changes nothing if a side cannot be read.
func (m *mirror) sync(ctx context.Context, now time.Time) (err error) {
	var lists [2][]entry
	for i, side := range m.sides {
		if lists[i], err = side.entries(ctx); err != nil {
			return err
		}
	}
	present := map[string]bool{}
	for _, e := range lists[0] {
		present[e.Origin] = true
	}
	lists[1] = slices.DeleteFunc(lists[1], func(e entry) bool { return e.away && present[e.Origin] }) // it has returned
	held := m.hold(slices.Concat(lists[:]...), now)
	for i, side := range m.sides {
		has := bindings(lists[i], func(e entry) bool { return e.Owner == copyOwner && e.Origin == m.self })
		wants := bindings(slices.Concat(lists[1-i], held), func(e entry) bool { return !e.auxiliary() })
		for b := range wants {
			if !has[b] {
				err = errors.Join(err, side.add(ctx, copyOwner, b))
			}
		}
		for b := range has {
			if !wants[b] {
				err = errors.Join(err, side.remove(ctx, copyOwner, b))
			}
		}
	}
	return err
}

// hold returns the names of the hosts that are between the networks.
func (m *mirror) hold(all []entry, now time.Time) (held []entry) {
	for _, e := range all {
		if h, ok := m.held[e.Origin]; ok && h.until.After(now.Add(arrivalTime)) {
			m.held[e.Origin] = hold{h.names, now.Add(arrivalTime)}
		}
	}
	for _, e := range all {
		if e.Addr == noticeAddr {
			m.held[e.Origin] = hold{namesOf(e.Origin, all), now.Add(holdTime)}
		}
	}
	maps.DeleteFunc(m.held, func(_ string, h hold) bool { return now.After(h.until) })
	for _, h := range m.held {
		held = append(held, h.names...)
	}
	return held
}
