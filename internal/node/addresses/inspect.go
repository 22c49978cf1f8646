package addresses

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/ticker"
	"weave.example/weave/runtime/netlink"
)

const (
	// Beyond manyAddresses, inspections pause for inspectPause times as long as reading the kernel took, so that they do not slow down
	// the start of many containers.
	manyAddresses = 32
	inspectPause  = 20
	// keepTimeout bounds the wait for other peers while found addresses are claimed.
	keepTimeout = 2 * time.Second
	// Found addresses are checked at each interval. New ones are looked for in every fullRound.
	interval  = 5 * time.Second
	fullRound = 12
)

// An Inspector compares the kernel's addresses with the records.
type Inspector struct {
	Cfg       config.Config
	Records   *inventory.Records
	Ports     *ports.Ports
	Bridge    *netlink.Host // nil without root
	Addresses *Allocator
	Subnets   *Subnets
	Log       *slog.Logger

	adopted atomic.Bool

	mu     sync.Mutex
	next   time.Time              // earlier calls need no inspection of their own
	found  map[netlink.InUse]bool // without a record; nil before the first inspection
	failed bool                   // the kernel could not be read in full
}

// Adopt claims the addresses of all attached ports, with or without a record, and releases those of namespaces that vanished while no
// daemon ran. It must be called before any attach.
func (in *Inspector) Adopt(ctx context.Context) error {
	err := in.adoptRecorded(ctx)
	in.Addresses.RefreshKept(ctx)
	in.adopted.Store(true)
	in.Inspect(ctx)
	return err
}

// adoptRecorded is the part of Adopt that follows from the records.
func (in *Inspector) adoptRecorded(ctx context.Context) error {
	alive := map[string]bool{}
	for _, at := range in.Ports.All() {
		alive[at.OwnerID()] = true
		for _, p := range at.Addresses {
			fromSubnets := at.Endpoint.Allocated() && slices.Contains(at.Endpoint.Addresses, p)
			if at.Segment != 0 || fromSubnets || !p.Addr().Is4() && in.Cfg.Addresses.V6.IsValid() && in.Cfg.Addresses.V6.Contains(p.Addr()) {
				continue
			}
			if err := in.Addresses.ClaimFor(ctx, at.OwnerID(), p, true, true); err != nil {
				in.Log.Warn("an attached address cannot be claimed", "address", p, "owner", at.OwnerID(), "err", err)
			}
		}
	}
	all, err := in.Addresses.Holdings(ctx)
	if err != nil {
		return err
	}
	for _, h := range all {
		if h.Container && !alive[h.OwnerID] && h.OwnerID != api.HostOwner {
			_, again := in.Records.Get(h.OwnerID) // it may already be running again
			if err := in.Addresses.Release(ctx, h.OwnerID, again); err != nil {
				return err
			}
		}
	}
	return nil
}

// Run repeats the inspection until ctx ends.
func (in *Inspector) Run(ctx context.Context) error {
	round := 0
	for range ticker.Every(ctx, interval) {
		round++
		in.Addresses.RefreshKept(ctx)
		in.inspect(ctx, round%fullRound != 0)
	}
	return nil
}

// Inspect keeps the addresses that are on interfaces without a record from being allocated.
func (in *Inspector) Inspect(ctx context.Context) { in.inspect(ctx, false) }

// inspect keeps the addresses that are on the bridge or its ports without a record from being allocated. Without a bridge there are none,
// because an interface without a record has no carrier. With onlyKnown set, it does nothing unless the last inspection found some or failed.
//
// At the start it keeps all of them, because the state may be older than the interfaces. Those that appear later were added by other
// programs. They count only if this host could allocate them, so that a container cannot take the addresses of other hosts.
func (in *Inspector) inspect(ctx context.Context, onlyKnown bool) {
	called := time.Now()
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.adopted.Load() || in.Bridge == nil || called.Before(in.next) || onlyKnown && len(in.found) == 0 && !in.failed {
		return
	}
	began := time.Now()
	recorded := map[netlink.InUse]bool{}
	in.addRecorded(ctx, recorded) // before and after, so that an attach or detach in between is not mistaken
	all, err := in.Bridge.AddressesInUse()
	in.addRecorded(ctx, recorded)
	if ctx.Err() != nil { // recorded may be incomplete
		return
	}
	in.next = began
	if len(all) > manyAddresses {
		in.next = time.Now().Add(inspectPause * time.Since(began))
	}
	failure.Note(in.Log, err, "cannot read the addresses on all interfaces; weave may allocate one that is in use")
	in.failed = err != nil

	all = in.withoutAllowed(in.withoutDerived(all))
	found := map[netlink.InUse]bool{}
	for _, u := range all {
		if recorded[bare(u)] || in.found != nil && !in.found[u] && !in.allocatable(u) {
			continue
		}
		found[u] = true
		if !in.found[u] {
			in.Log.Info("an interface has an address without a record; weave will not allocate it while it is in use", "address", u.Address, "port", u.Port, "segment", u.Segment)
		}
	}
	in.found = found
	in.keepFound(ctx, all, found)
}

// bare returns u without the length of its subnet's prefix.
func bare(u netlink.InUse) netlink.InUse {
	u.Address = netip.PrefixFrom(u.Address.Addr(), 0)
	return u
}

// addRecorded adds the bare addresses of all known ports and of the host to a set.
func (in *Inspector) addRecorded(ctx context.Context, set map[netlink.InUse]bool) {
	for _, p := range in.Ports.All() {
		for _, a := range p.Addresses {
			set[bare(netlink.InUse{Segment: p.Segment, Port: p.Target.HostPort(), Address: a})] = true
		}
	}
	own, _ := in.Addresses.Lookup(ctx, api.HostOwner, netip.Prefix{}) // fails only when ctx ends
	for _, a := range own {
		set[bare(netlink.InUse{Port: in.Bridge.Name(), Address: a})] = true
	}
}

// withoutDerived removes the IPv6 addresses that accompany IPv4 ones. They are never allocated by themselves.
func (in *Inspector) withoutDerived(all []netlink.InUse) []netlink.InUse {
	derived := map[netlink.InUse]bool{}
	for _, u := range all {
		for _, u.Address = range in.Cfg.Addresses.Dual([]netip.Prefix{u.Address})[1:] {
			derived[bare(u)] = true
		}
	}
	return slices.DeleteFunc(all, func(u netlink.InUse) bool { return derived[bare(u)] })
}

// withoutAllowed removes the addresses that a label lets a port use. They are reserved already, and may move between hosts.
func (in *Inspector) withoutAllowed(all []netlink.InUse) []netlink.InUse {
	for _, p := range in.Ports.All() {
		if len(p.Allowed) > 0 {
			all = slices.DeleteFunc(all, func(u netlink.InUse) bool {
				return u.Segment == p.Segment && u.Port == p.Target.HostPort() && p.Allows(u.Address.Addr())
			})
		}
	}
	return all
}

// allocatable reports whether the allocator could give an address to a container of this host.
func (in *Inspector) allocatable(u netlink.InUse) bool {
	a := u.Address.Addr()
	if !in.Cfg.Addresses.Range.Contains(a) {
		return u.Segment != 0 && a.Is4() && in.Subnets.OwnsTicket(u.Address)
	}
	self, _ := in.Addresses.Owner(a)
	return self || !in.Addresses.View().HasRing
}

// keepFound reserves the found addresses, and reports them and the addresses that two of all interfaces have.
func (in *Inspector) keepFound(ctx context.Context, all []netlink.InUse, found map[netlink.InUse]bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), keepTimeout)
	defer cancel()
	var direct []Found
	var others, ticketed []netip.Prefix
	for _, u := range all {
		switch inRange := in.Cfg.Addresses.Range.Contains(u.Address.Addr()); {
		case !found[u]:
		case !inRange && u.Segment != 0:
			ticketed = append(ticketed, u.Address)
		case !inRange:
			others = append(others, u.Address)
			fallthrough
		default:
			direct = append(direct, Found{Port: u.Port, Address: u.Address})
		}
	}
	failed := in.Addresses.KeepFound(ctx, direct)
	refused := in.Subnets.KeepFound(ctx, ticketed, others)

	var shown []api.Unrecorded
	first := map[netlink.InUse]string{} // the first port with each address of a segment
	for _, u := range all {
		one := api.Unrecorded{CIDR: u.Address.String(), Interface: u.Port, Segment: u.Segment}
		if err := cmp.Or(failed[Found{Port: u.Port, Address: u.Address}], refused[u.Address]); err != nil {
			one.Fault = err.Error()
		}
		key := bare(netlink.InUse{Segment: u.Segment, Address: u.Address})
		first[key] = cmp.Or(first[key], u.Port)
		if first[key] != u.Port {
			one.Fault = "it is also on " + first[key]
		}
		if found[u] || one.Fault != "" {
			shown = append(shown, one)
		}
	}
	in.Addresses.ShowUnrecorded(shown)
}
