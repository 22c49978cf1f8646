package networks

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/peer/gossip"
)

func (c *Core) create(in Create) *Reply {
	n := in.Network
	n.Shared = n.Shared || in.MayShare && within(n.Subnet, c.cfg.Range)
	live := c.live()
	for _, r := range live {
		if r.Name != n.Name || !r.removed.IsZero() {
			continue
		}
		n.Shared = n.Shared || in.MayShare && r.Shared
		if what := r.differs(&n); what != "" {
			return &Reply{Fault: fmt.Sprintf("the network %q exists, created on %s, and is different: it has %s. Ask for the same, or take another name", n.Name, r.Host, what)}
		}
		return &Reply{Network: r.Network, Joined: true}
	}
	if fault := c.complete(&n, in, live); fault != "" {
		return &Reply{Fault: fault}
	}
	r, err := n.wire().record()
	if err != nil {
		return &Reply{Fault: err.Error()}
	}
	if c.announce(r); c.records[r.ID] != r {
		return &Reply{Fault: fmt.Sprintf("there are %d networks, removed ones included, and no room for more", len(c.records))}
	}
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
	if in.IPv6 && !n.Subnet6.IsValid() {
		n.Subnet6 = freeSubnet6(n.Name, live)
	}
	if !n.Subnet.IsValid() {
		if n.Subnet = c.freeSubnet(n, in.Avoid, live); !n.Subnet.IsValid() {
			return "there is no free subnet to choose; ask for one with --subnet"
		}
	}
	if err := n.check(); err != nil {
		return err.Error()
	}
	_, fault = c.conflict(n, live)
	return fault
}

// freeSubnet returns the first free subnet from a position that is derived from the name, or an invalid prefix if none is free.
func (c *Core) freeSubnet(n *Network, avoid []netip.Prefix, live []*network) netip.Prefix {
	if n.Shared {
		return c.cfg.Shared
	}
	pool := netip.MustParsePrefix(DefaultPool)
	count := uint64(1) << (PoolBits - pool.Bits())
	first := gossip.Hash(31, []byte(n.Name))
	base := pool.Addr().As4()
	for i := range count {
		var a [4]byte
		binary.BigEndian.PutUint32(a[:], binary.BigEndian.Uint32(base[:])+uint32((first+i)%count)<<(32-PoolBits))
		try := *n
		try.Subnet = netip.PrefixFrom(netip.AddrFrom4(a), PoolBits)
		if slices.ContainsFunc(avoid, try.Subnet.Overlaps) {
			continue
		}
		if _, why := c.conflict(&try, live); why == "" {
			return try.Subnet
		}
	}
	return netip.Prefix{}
}

// freeSubnet6 derives a free subnet of fd00::/8 (RFC 4193, 3.1) from the name.
func freeSubnet6(name string, live []*network) netip.Prefix {
	for h := gossip.Hash(31, []byte(name)) >> 8; ; h++ {
		var a [16]byte
		binary.BigEndian.PutUint64(a[:], 0xfd<<56|h&(1<<56-1))
		p := netip.PrefixFrom(netip.AddrFrom16(a), 64)
		if !slices.ContainsFunc(live, func(r *network) bool { return r.Subnet6.IsValid() && r.Subnet6.Overlaps(p) }) {
			return p
		}
	}
}

func (c *Core) remove(in Remove) *Reply {
	for _, n := range c.live() {
		all := append(n.aliases, n.record)
		switch {
		case !n.removed.IsZero() || !slices.ContainsFunc(all, func(r *record) bool { return r.ID == in.ID }):
			continue
		case len(n.use) > 0:
			return &Reply{Fault: fmt.Sprintf("the network %q still has containers: %s. Stop them, or disconnect them, first", n.Name, c.describeUse(n.use))}
		}
		for _, r := range all {
			c.announce(r.change(func(w *WireNetwork) {
				w.Removed, w.Remover, w.Options, w.Labels = c.now.UnixMilli(), c.cfg.Nickname, nil, nil
			}))
		}
		return &Reply{Network: n.Network}
	}
	return &Reply{Fault: fmt.Sprintf("there is no network with the id %.64q", in.ID)}
}
