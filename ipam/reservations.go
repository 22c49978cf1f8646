package ipam

import (
	"cmp"
	"slices"
)

// A peer that is unreachable while its network adopts another ring cannot report the addresses that it uses. The joining peers therefore
// request a reservation for it: the lower half of its old space. Its containers are there, because the lowest free address is allocated
// first. The upper half stays with the other network, so an unreachable peer can never take the whole range.

// maxReservations limits the number of entries reserved for unreachable peers.
const maxReservations = 1 << 12

// joinReservations returns the space to reserve for unreachable peers, as entries of the ring being joined.
func (c *Core) joinReservations() []Entry {
	out := slices.Clone(c.reservations)
	for i := range out {
		out[i].Owner.Incarnation = c.join.ring.nextIncarnation(out[i].Owner.Name)
	}
	for _, s := range c.segs {
		if c.isReachable(s.Owner.Name) {
			continue
		}
		owner := Member{s.Owner.Name, c.join.ring.nextIncarnation(s.Owner.Name)}
		if n := len(out) - 1; n >= len(c.reservations) && out[n].Owner == owner && uint64(out[n].Last)+1 == uint64(s.Start) {
			out[n].Last = s.Last
			continue
		}
		out = append(out, Entry{Start: s.Start, Last: s.Last, Version: 1, Owner: owner})
	}
	for i := len(c.reservations); i < len(out); i++ {
		out[i].Last = out[i].Start + uint32((out[i].Size()-1)/2)
	}
	return out[:min(len(out), maxReservations)]
}

// grantReservations grants unreachable peers the free part of their reservations. It is idempotent.
func (c *Core) grantReservations(w *WireDelta) {
	if w == nil || c.ring == nil || c.left || c.fenced() {
		return
	}
	d, nicks, err := w.delta(c.cfg.Range)
	if err != nil || len(d.Entries) > maxReservations || c.ring.validate(d) != nil {
		c.out.count.BadMessages++
		return
	}
	slices.SortStableFunc(d.Entries, func(a, b Entry) int { return cmp.Or(a.Owner.Compare(b.Owner), cmp.Compare(a.Start, b.Start)) })
	for len(d.Entries) > 0 {
		owner := d.Entries[0].Owner
		var owned []span
		for len(d.Entries) > 0 && d.Entries[0].Owner == owner {
			owned = append(owned, d.Entries[0].span())
			d.Entries = d.Entries[1:]
		}
		if c.isReachable(owner.Name) || c.ring.Removed(owner) {
			continue // the peer reports for itself, or was removed
		}
		c.learnNick(owner.Name, nicks[owner.Name])
		c.giveFree(owner, owned)
	}
}

// pruneReservations drops the reservations of peers that have returned with this ring or were removed.
func (c *Core) pruneReservations() {
	left := slices.DeleteFunc(slices.Clone(c.reservations), func(e Entry) bool {
		o := c.peers.heard[e.Owner.Name]
		return o != nil && o.genesis == c.ring.genesis.ID() || c.ring.Removed(e.Owner)
	})
	if len(left) < len(c.reservations) {
		c.reservations = left
		c.saveReservations()
	}
}

func (c *Core) saveReservations() {
	if len(c.reservations) == 0 {
		c.save(keyReservations, nil)
		return
	}
	c.save(keyReservations, marshal(c.wireDelta(Delta{Entries: c.reservations})))
}
