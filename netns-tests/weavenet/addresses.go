package weavenet

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"time"
)

const (
	exposeOwner = "weave:expose"
	noOwner     = "_" // asks for an address that is its own owner
)

func number(a netip.Addr) uint32 { return binary.BigEndian.Uint32(a.AsSlice()) }

func address(n uint32) netip.Addr {
	return netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, n)))
}

func size(p netip.Prefix) uint32 { return 1 << (32 - p.Bits()) }

// ownerOf returns the owner of an address, or "". The caller holds d.mu.
func (d *daemon) ownerOf(a netip.Addr) string {
	for owner, addrs := range d.Owned {
		if slices.ContainsFunc(addrs, func(p netip.Prefix) bool { return p.Addr() == a }) {
			return owner
		}
	}
	return ""
}

// record saves an allocation. The caller holds d.mu.
func (d *daemon) record(owner string, p netip.Prefix) {
	if owner == noOwner {
		owner = p.Addr().String()
	}
	d.Owned[owner] = append(d.Owned[owner], p)
	d.save()
}

// lookup returns an owner's addresses in a subnet.
func (d *daemon) lookup(owner string, subnet netip.Prefix) []netip.Prefix {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(d.Owned[owner]), func(p netip.Prefix) bool { return !subnet.Contains(p.Addr()) })
}

// allocate returns an owner's address in a subnet. A new one is the lowest that is free in this peer's ranges. Without one, it waits for
// a block from another peer.
func (d *daemon) allocate(ctx context.Context, owner string, subnet netip.Prefix) (netip.Prefix, error) {
	if has := d.lookup(owner, subnet); len(has) > 0 {
		return has[0], nil
	}
	d.awaitRing()
	d.mu.Lock()
	defer d.mu.Unlock()
	defer func() { d.wants = netip.Prefix{} }()
	for tick := time.Tick(gossipEvery); ctx.Err() == nil; {
		for first, end := range d.ranges(d.Self.Name, subnet) {
			for n := first; n < end; n++ {
				if p := netip.PrefixFrom(address(n), subnet.Bits()); d.ownerOf(p.Addr()) == "" {
					d.record(owner, p)
					return p, nil
				}
			}
		}
		d.wants = subnet
		d.mu.Unlock()
		<-tick
		d.mu.Lock()
	}
	return netip.Prefix{}, ctx.Err()
}

// claim records an address. It refuses one that another owner has or that lies in another peer's range.
func (d *daemon) claim(owner string, p netip.Prefix) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, m := range d.Ring {
		if n := number(p.Addr()); m.Name != d.Self.Name && m.Token <= n && n < d.end(i) {
			return fmt.Errorf("%s is in the range of %s", p, m.Name)
		}
	}
	switch has := d.ownerOf(p.Addr()); {
	case has == "":
		d.record(owner, p)
	case has != owner && owner != noOwner:
		return fmt.Errorf("%s belongs to %s", p, has)
	}
	return nil
}

// release frees an owner's address, or all of them if addr is empty.
func (d *daemon) release(owner, addr string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.Owned[owner] = slices.DeleteFunc(d.Owned[owner], func(p netip.Prefix) bool { return matches(addr, p.Addr().String()) })
	if len(d.Owned[owner]) == 0 {
		delete(d.Owned, owner)
	}
	d.save()
}
