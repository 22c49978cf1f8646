package weavenet

import (
	"cmp"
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

// token returns the start of the ring's range i, or the ring's end. The first peer keeps half of all addresses, and each later one three
// quarters of the rest. The caller holds d.mu.
func (d *daemon) token(i int) uint32 {
	first, n := number(d.universe.Addr()), size(d.universe)
	switch i {
	case 0:
		return first
	case len(d.Ring):
		return first + n
	}
	return first + n - n>>(2*i-1)
}

// awaitRing returns when this peer has a range.
func (d *daemon) awaitRing() {
	for tick := time.Tick(gossipEvery); !d.joinRing(len(d.missing()) == 0); {
		<-tick
	}
}

// joinRing reports whether this peer has a range. If it has none and the mesh is complete, all peers without one get one.
func (d *daemon) joinRing(complete bool) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if has := slices.Contains(d.Ring, d.Self); has || !complete {
		return has
	}
	peers := d.peers()
	slices.SortFunc(peers, func(a, b peer) int { return cmp.Compare(a.NickName, b.NickName) })
	for _, p := range peers {
		if !slices.Contains(d.Ring, p.member) {
			d.Ring = append(d.Ring, p.member)
		}
	}
	d.save()
	return true
}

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

// allocate returns an owner's address in a subnet. A new one is the lowest that is free in this peer's range.
func (d *daemon) allocate(owner string, subnet netip.Prefix) (netip.Prefix, error) {
	if has := d.lookup(owner, subnet); len(has) > 0 {
		return has[0], nil
	}
	d.awaitRing()
	d.mu.Lock()
	defer d.mu.Unlock()
	i, first := slices.Index(d.Ring, d.Self), number(subnet.Addr())
	for n := max(d.token(i), first+1); n < min(d.token(i+1), first+size(subnet)-1); n++ {
		if p := netip.PrefixFrom(address(n), subnet.Bits()); d.ownerOf(p.Addr()) == "" {
			d.record(owner, p)
			return p, nil
		}
	}
	return netip.Prefix{}, fmt.Errorf("this peer's range has no free address in %s", subnet)
}

// claim records an address. It refuses one that another owner has or that lies in another peer's range.
func (d *daemon) claim(owner string, p netip.Prefix) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, m := range d.Ring {
		if n := number(p.Addr()); m != d.Self && d.token(i) <= n && n < d.token(i+1) {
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
