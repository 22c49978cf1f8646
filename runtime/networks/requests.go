package networks

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/peer/gossip"
	"weave.example/weave/runtime"
)

var pool = netip.MustParsePrefix(DefaultPool)

func (c *Core) create(in Create) *Reply {
	n := in.Network
	inRange := !isOpen(n.Subnet) && within(n.Subnet, c.cfg.Range)
	n.Shared = n.Shared || in.MayShare && inRange
	live := slices.DeleteFunc(c.live(), func(o *network) bool { return n.succeeds(&o.Network) })
	for _, r := range live {
		if r.Name != n.Name || r.Removed {
			continue
		}
		n.Shared = n.Shared || r.Shared
		if what := r.differs(&n, in.IPv6); what != "" {
			return &Reply{Fault: fmt.Sprintf("the network %q exists, created on %s, and is different: it has %s. Ask for the same, "+
				"or first remove it on %s. To change it without downtime, add a second network under a new name",
				n.Name, r.Host, what, cmp.Or(c.describeWishes(r), "any host"))}
		}
		c.want(r, n.Engine, true)
		return &Reply{Network: r.Network, Joined: true}
	}
	if inRange && !n.Shared && !n.Swarm() { // a swarm's network cannot be shared, and complete refuses it
		return &Reply{Fault: NotSeparate(n.Subnet, c.cfg.Range)}
	}
	if fault := c.complete(&n, in, live); fault != "" {
		return &Reply{Fault: fault}
	}
	r, err := n.wire().record()
	if err != nil {
		return &Reply{Fault: err.Error()}
	}
	if c.announce(r); c.records[r.ID] != r {
		return &Reply{Fault: fmt.Sprintf("there are %d networks, which is the limit: remove some", len(c.records))}
	}
	c.want(&network{record: r}, n.Engine, true)
	return &Reply{Network: r.Network}
}

// complete fills in the fields that the request left open, and validates the network. It returns an error text for users, or "".
func (c *Core) complete(n *Network, in Create, live []*network) (fault string) {
	n.Created, n.Host, n.Creator = time.UnixMilli(c.now.UnixMilli()), c.cfg.Nickname, c.cfg.Name
	var id [32]byte
	for i := range 4 {
		binary.BigEndian.PutUint64(id[8*i:], c.rand.Uint64())
	}
	n.ID = hex.EncodeToString(id[:])
	if n.Segment = 0; !n.Shared {
		if n.Segment = freeSegment(n.Name, segments(live)); n.Segment == 0 {
			return fmt.Sprintf("there are %d isolated networks, which is the limit; remove one", LastSegment)
		}
	}
	if n.Subnet6.IsValid() && isOpen(n.Subnet6) || in.IPv6 && !n.Subnet6.IsValid() {
		bits := sizeOf(n.Subnet6, 64)
		if n.Subnet6 = freeSubnet6(n.Name, bits, live); !n.Subnet6.IsValid() {
			return fmt.Sprintf("fd00::/8 has no free /%d; ask for a smaller subnet, or name one with --subnet", bits)
		}
	}
	switch {
	case !isOpen(n.Subnet):
	case n.Shared && n.Subnet.IsValid():
		return fmt.Sprintf("a shared network cannot have any subnet of a size: name a part of %v with --subnet", c.cfg.Range)
	case n.Shared:
		if n.Subnet = c.cfg.Shared; !n.Subnet.IsValid() {
			return "there is no free subnet to choose; ask for one with --subnet"
		}
	default:
		bits := sizeOf(n.Subnet, PoolBits)
		if n.Subnet = c.freeSubnet(n.Name, bits, in.Avoid, live); !n.Subnet.IsValid() {
			return NoFreeSubnet(bits)
		}
	}
	if err := n.check(); err != nil {
		return err.Error()
	}
	_, fault = c.conflict(n, live)
	return fault
}

// sizeOf returns the prefix length of wanted, or usual if that is invalid.
func sizeOf(wanted netip.Prefix, usual int) int {
	if wanted.IsValid() {
		return wanted.Bits()
	}
	return usual
}

// NoFreeSubnet returns the error text for users when FreeSubnet finds nothing.
func NoFreeSubnet(bits int) string {
	return fmt.Sprintf("there is no free subnet to choose: each /%d of %s is used by a network or by a host; name one with --subnet", bits, DefaultPool)
}

// NotSeparate returns the error text for users when a new network has a subnet within the allocator's range, and does not ask to be shared.
func NotSeparate(subnet, whole netip.Prefix) string {
	return fmt.Sprintf("the subnet %s overlaps %s, the address range of the default network, so the network would not be separate: "+
		"choose a subnet outside that range, or share the default network's Ethernet with the option %s=true", subnet, whole, runtime.OptionShared)
}

// freeSubnet returns a subnet for a new network, or an invalid prefix if none is free.
func (c *Core) freeSubnet(name string, bits int, avoid []netip.Prefix, live []*network) netip.Prefix {
	v := View{Hosts: c.locals()}
	for _, n := range live {
		v.Networks = append(v.Networks, n.Network)
	}
	return v.FreeSubnet(gossip.Hash(31, []byte(name)), bits, append(slices.Clip(avoid), c.cfg.Range))
}

// FreeSubnet returns the first subnet of DefaultPool, from the position first on, that overlaps no network, no local subnet and nothing in
// avoid. It returns an invalid prefix if there is none. It ignores a local subnet that contains the whole pool, such as a VPN's route to
// 10.0.0.0/8, because one host would otherwise keep all others from creating networks.
func (v *View) FreeSubnet(first uint64, bits int, avoid []netip.Prefix) netip.Prefix {
	if bits < pool.Bits() || bits > 32 {
		return netip.Prefix{}
	}
	taken := append(slices.DeleteFunc(v.Taken(), coversPool), avoid...)
	for _, s := range v.Networks {
		taken = append(taken, s.Subnet)
	}
	number := func(a netip.Addr) uint32 { return binary.BigEndian.Uint32(a.AsSlice()) }
	used := make([]bool, 1<<(bits-pool.Bits()))
	for _, p := range taken {
		if coversPool(p) {
			return netip.Prefix{}
		}
		if within(p, pool) {
			at := (number(p.Masked().Addr()) - number(pool.Addr())) >> (32 - bits)
			for i := range uint32(1) << max(bits-p.Bits(), 0) {
				used[at+i] = true
			}
		}
	}
	for i := range uint64(len(used)) {
		if at := (first + i) % uint64(len(used)); !used[at] {
			var a [4]byte
			binary.BigEndian.PutUint32(a[:], number(pool.Addr())+uint32(at)<<(32-bits))
			return netip.PrefixFrom(netip.AddrFrom4(a), bits)
		}
	}
	return netip.Prefix{}
}

// freeSubnet6 derives a free subnet of fd00::/8 (RFC 4193, 3.1) from the name. It returns an invalid prefix if it finds none.
func freeSubnet6(name string, bits int, live []*network) netip.Prefix {
	h := gossip.Hash(31, []byte(name)) >> 8
	for i := range uint64(len(live) + 1) {
		var a [16]byte
		binary.BigEndian.PutUint64(a[:], 0xfd<<56|(h+i<<max(64-bits, 0))&(1<<56-1))
		p := netip.PrefixFrom(netip.AddrFrom16(a), bits).Masked()
		if !slices.ContainsFunc(live, func(r *network) bool { return r.Subnet6.IsValid() && r.Subnet6.Overlaps(p) }) {
			return p
		}
	}
	return netip.Prefix{}
}
