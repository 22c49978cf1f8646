package containers

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/allocator"
	"weave.example/weave/runtime/netlink"
)

const (
	// Beyond manyAddresses, inspections pause for inspectPause times as long as reading the kernel took, so that they do not slow down
	// the start of many containers.
	manyAddresses = 32
	inspectPause  = 20
	// keepTimeout bounds the wait for other peers while found addresses are claimed.
	keepTimeout = 2 * time.Second
)

// inspection is the state of the comparison between the kernel's addresses and the records.
type inspection struct {
	mu     sync.Mutex
	host   string                 // the owner ID of the host's own addresses; "" before Adopt
	next   time.Time              // earlier calls need no inspection of their own
	found  map[netlink.InUse]bool // without a record; nil before the first inspection
	failed bool                   // the kernel could not be read in full
}

// Inspect keeps the addresses that are on interfaces without a record from being allocated.
func (cs *Containers) Inspect(ctx context.Context) { cs.inspect(ctx, false) }

// inspect keeps the addresses that are on the bridge or its ports without a record from being allocated. Without a bridge there are none,
// because an interface without a record has no carrier. With onlyKnown set, it does nothing unless the last inspection found some.
//
// At the start it keeps all of them, because the state may be older than the interfaces. Those that appear later were added by other
// programs. They count only if this host could allocate them, so that a container cannot take the addresses of other hosts.
func (cs *Containers) inspect(ctx context.Context, onlyKnown bool) {
	in := &cs.inspection
	called := time.Now()
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.host == "" || cs.Bridge == nil || called.Before(in.next) || onlyKnown && len(in.found) == 0 {
		return
	}
	began := time.Now()
	recorded := map[netlink.InUse]bool{}
	cs.addRecorded(ctx, recorded) // before and after, so that an attach or detach in between is not mistaken
	all, err := cs.Bridge.AddressesInUse()
	cs.addRecorded(ctx, recorded)
	if ctx.Err() != nil { // recorded may be incomplete
		return
	}
	if in.next = began; len(all) > manyAddresses {
		in.next = time.Now().Add(inspectPause * time.Since(began))
	}
	if err != nil && !in.failed {
		cs.Log.Warn("addresses on interfaces cannot be compared with the records", "err", err)
	}
	in.failed = err != nil

	all = cs.withoutDerived(all)
	found := map[netlink.InUse]bool{}
	for _, u := range all {
		if recorded[bare(u)] || in.found != nil && !in.found[u] && !cs.allocatable(u) {
			continue
		}
		if found[u] = true; !in.found[u] {
			cs.Log.Info("an interface has an address without a record; weave will not allocate it while it is in use", "address", u.Address, "port", u.Port, "segment", u.Segment)
		}
	}
	in.found = found
	cs.keepFound(ctx, all, found)
}

// bare returns u without the length of its subnet's prefix.
func bare(u netlink.InUse) netlink.InUse {
	u.Address = netip.PrefixFrom(u.Address.Addr(), 0)
	return u
}

// addRecorded adds the bare addresses of all known ports and of the host to a set.
func (cs *Containers) addRecorded(ctx context.Context, set map[netlink.InUse]bool) {
	for _, p := range cs.Ports.All() {
		for _, a := range p.Addresses {
			set[bare(netlink.InUse{Segment: p.Segment, Port: p.Target.HostPort(), Address: a})] = true
		}
	}
	own, _ := cs.Addresses.Lookup(ctx, cs.inspection.host, netip.Prefix{}) // fails only when ctx ends
	for _, a := range own {
		set[bare(netlink.InUse{Port: cs.Bridge.Name(), Address: a})] = true
	}
}

// withoutDerived removes the IPv6 addresses that accompany IPv4 ones. They are never allocated by themselves.
func (cs *Containers) withoutDerived(all []netlink.InUse) []netlink.InUse {
	derived := map[netlink.InUse]bool{}
	for _, u := range all {
		for _, u.Address = range cs.Cfg.Addresses.Dual([]netip.Prefix{u.Address})[1:] {
			derived[bare(u)] = true
		}
	}
	return slices.DeleteFunc(all, func(u netlink.InUse) bool { return derived[bare(u)] })
}

// allocatable reports whether the allocator could give an address to a container of this host.
func (cs *Containers) allocatable(u netlink.InUse) bool {
	a := u.Address.Addr()
	if !cs.Cfg.Addresses.Range.Contains(a) {
		return u.Segment != 0 && a.Is4() && cs.Subnets.OwnsTicket(u.Address)
	}
	self, _ := cs.Addresses.Owner(a)
	return self || !cs.Addresses.View().HasRing
}

// keepFound reserves the found addresses, and reports them and the addresses that two of all interfaces have.
func (cs *Containers) keepFound(ctx context.Context, all []netlink.InUse, found map[netlink.InUse]bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), keepTimeout)
	defer cancel()
	var direct []allocator.Found
	var others, ticketed []netip.Prefix
	for _, u := range all {
		switch inRange := cs.Cfg.Addresses.Range.Contains(u.Address.Addr()); {
		case !found[u]:
		case !inRange && u.Segment != 0:
			ticketed = append(ticketed, u.Address)
		case !inRange:
			others = append(others, u.Address)
			fallthrough
		default:
			direct = append(direct, allocator.Found{Port: u.Port, Address: u.Address})
		}
	}
	failed := cs.Addresses.KeepFound(ctx, direct)
	refused := cs.Subnets.KeepFound(ctx, ticketed, others)

	var shown []api.Unrecorded
	first := map[netlink.InUse]string{} // the first port with each address of a segment
	for _, u := range all {
		one := api.Unrecorded{CIDR: u.Address.String(), Interface: u.Port, Segment: u.Segment}
		if err := cmp.Or(failed[allocator.Found{Port: u.Port, Address: u.Address}], refused[u.Address]); err != nil {
			one.Fault = err.Error()
		}
		key := bare(netlink.InUse{Segment: u.Segment, Address: u.Address})
		if first[key] = cmp.Or(first[key], u.Port); first[key] != u.Port {
			one.Fault = "it is also on " + first[key]
		}
		if found[u] || one.Fault != "" {
			shown = append(shown, one)
		}
	}
	cs.Addresses.ShowUnrecorded(shown)
}
