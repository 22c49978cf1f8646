package ipam

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer"
)

// A role says whether a peer is meant to stay. The values are on the wire.
type role uint32

const (
	roleUnknown role = iota // of a Visit, and of an owner that has not said its role to any peer
	roleLasting
	roleObserver
	roleEphemeral
)

// A mark is the replicated role of an owner, which outlasts its absence. Whoever hears another role from that peer raises the version.
// Marks travel beside the ring and have their own checksum.
type mark struct {
	version uint32
	role    role
}

func (m mark) wire(n peer.Name) *WireRole {
	return &WireRole{Peer: n[:], Role: uint32(m.role), Version: m.version}
}

func (c *Core) role() role {
	switch {
	case c.cfg.Ephemeral > 0:
		return roleEphemeral
	case c.cfg.Init.Mode == InitObserver:
		return roleObserver
	}
	return roleLasting
}

func (c *Core) roleOf(n peer.Name) role {
	if n == c.cfg.Name {
		return c.role()
	}
	if o := c.peers.heard[n]; o != nil && o.role != roleUnknown {
		return o.role
	}
	return c.peers.marks[n].role
}

// lends reports whether a peer keeps a ledger.
func (c *Core) lends(n peer.Name) bool {
	return c.roleOf(n) == roleLasting || c.roleOf(n) == roleObserver
}

func (c *Core) isOwner(n peer.Name) bool {
	_, found := slices.BinarySearchFunc(c.owners, n, peer.Name.Compare)
	return found
}

// markOwner brings a peer's mark in line with what it has said itself.
func (c *Core) markOwner(n peer.Name) {
	if m := c.peers.marks[n]; m.role != c.roleOf(n) {
		c.mergeMark(n, mark{m.version + 1, c.roleOf(n)})
	}
}

func (c *Core) mergeMark(n peer.Name, m mark) {
	had := c.peers.marks[n]
	if c.isOwner(n) && m.version <= maxVersion && cmp.Or(cmp.Compare(m.version, had.version), cmp.Compare(m.role, had.role)) > 0 {
		c.peers.marks[n] = m
		c.save(rolePrefix+n.String(), marshal(m.wire(n)))
		c.work.woken = true
	}
}

// reviewMarks gives marks to new owners, and drops those of former ones.
func (c *Core) reviewMarks() {
	for n := range c.peers.marks {
		if !c.isOwner(n) {
			delete(c.peers.marks, n)
			c.save(rolePrefix+n.String(), nil)
		}
	}
	for _, n := range c.owners {
		if c.peers.marks[n].version == 0 || n == c.cfg.Name {
			c.markOwner(n)
		}
	}
}

// takeMarks merges the marks in a message, and answers a digest whose sender has others.
func (c *Core) takeMarks(from peer.Name, m *WireMessage) {
	for _, w := range m.GetRoles() {
		if n, err := nameOf(w.GetPeer()); err == nil {
			c.mergeMark(n, mark{w.GetVersion(), role(w.GetRole())})
		} else {
			c.out.count.BadMessages++
		}
	}
	c.markOwner(from)
	c.markOwner(c.cfg.Name)
	if m.GetDigest() && c.ring != nil && m.GetSum() == c.ring.sum && m.GetRolesSum() != c.marksSum() {
		c.send(from, &WireMessage{Roles: c.wireMarks(c.owners)})
	}
}

func (c *Core) wireMarks(names []peer.Name) (all []*WireRole) {
	const most = 4096 // they fit in a message beside a part of the ring
	for _, n := range names {
		if m, known := c.peers.marks[n]; known && len(all) < most {
			all = append(all, m.wire(n))
		}
	}
	return all
}

func (c *Core) marksSum() (sum uint64) {
	for n, m := range c.peers.marks {
		sum ^= mix(nameBits(n) ^ mix(uint64(m.version)<<32|uint64(m.role)))
	}
	return sum
}

func (s *Saved) restoreMark(value []byte) error {
	w := &WireRole{}
	if err := proto.Unmarshal(value, w); err != nil {
		return err
	}
	n, err := nameOf(w.GetPeer())
	if err == nil {
		s.marks[n] = mark{w.GetVersion(), role(w.GetRole())}
	}
	return err
}

// voters returns the owners that count in a majority, sorted. Those are the lasting ones, or all while one has no mark. All peers must
// count alike, or two majorities could be disjoint.
func (c *Core) voters() (lasting []peer.Name) {
	for _, n := range c.owners {
		switch c.peers.marks[n].role {
		case roleUnknown:
			return c.owners
		case roleLasting:
			lasting = append(lasting, n)
		}
	}
	if len(lasting) == 0 {
		return c.owners
	}
	return lasting
}

// votes reports whether this peer may start or refuse a reclaim.
func (c *Core) votes() bool {
	return c.role() == roleLasting || slices.Contains(c.voters(), c.cfg.Name)
}

// most reports whether a condition holds for the majority of the voters.
func (c *Core) most(holds func(peer.Name) bool) bool {
	voters := c.voters()
	count := 0
	for _, n := range voters {
		if holds(n) {
			count++
		}
	}
	return count > len(voters)/2
}

// outvoted reports whether the majority is out of reach.
func (c *Core) outvoted() bool { return c.most(func(n peer.Name) bool { return !c.isReachable(n) }) }

// isolated reports whether this peer reaches nobody, although others may form a network without it.
func (c *Core) isolated() bool { return len(c.peers.reachable) == 0 && len(c.voters()) > 1 }

// fenced reports whether this peer must leave its free space alone. That is so when most voters have been unreachable for so long that they
// may be about to reclaim it. Voters not seen since the start count as lost, because this peer may have been removed while it was down.
func (c *Core) fenced() bool {
	return c.cfg.ReclaimAfter > 0 && c.most(func(n peer.Name) bool {
		since, known := c.peers.away[n]
		return !c.isReachable(n) && (!c.peers.met[n] || known && c.now.Sub(since) >= c.cfg.ReclaimAfter*3/4)
	})
}

// mayAsk reports whether this peer may take space from another. Without the majority, it takes none from a peer that lost the majority
// earlier. The majority can therefore reclaim that peer's space without waiting for this one.
func (c *Core) mayAsk(n peer.Name) bool {
	return c.isReachable(n) && (c.cfg.ReclaimAfter <= 0 || c.peers.companions[n] || !c.outvoted())
}
