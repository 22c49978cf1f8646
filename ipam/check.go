package ipam

import (
	"errors"
	"fmt"
	"slices"
)

// Check verifies the Core's invariants. An error means a bug in this package, whatever the input was. The cost is linear in the size of the
// ring and the number of holdings.
func (c *Core) Check() error {
	return errors.Join(c.checkHoldings(), c.checkRing(), c.checkWork())
}

func (c *Core) checkHoldings() error {
	if c.held.inside.byAddr.n != c.space.held.n {
		return fmt.Errorf("%d holdings in the range, %d addresses in use", c.held.inside.byAddr.n, c.space.held.n)
	}
	n, used := 0, 0
	for _, h := range c.held.all() {
		a := h.CIDR.Addr()
		if !slices.Contains(c.held.of(h.OwnerID), h) {
			return fmt.Errorf("%s is not listed for %s", a, h.OwnerID)
		}
		n++
		if c.held.isBorrowed(h) && !c.left && !c.space.lent.has(toUint(a)) {
			return fmt.Errorf("%s is borrowed, but not in the ledger", h.Address())
		}
		if !c.inRange(a) || c.held.isBorrowed(h) {
			continue
		}
		ours := c.space.owns(toUint(a))
		if ours {
			used++
		}
		if !c.space.held.has(toUint(a)) {
			return fmt.Errorf("%s is held, but counts as free", a)
		}
		if conflict := c.work.conflicts[a] != nil; c.ring != nil && conflict == ours {
			return fmt.Errorf("%s: conflict %t, in local space %t", a, conflict, ours)
		}
	}
	if n != c.held.len() || used != c.space.inUse {
		return fmt.Errorf("%d of %d holdings have an owner ID; %d local addresses are in use, but %d are counted", n, c.held.len(), used, c.space.inUse)
	}
	for ownerID := range c.held.dying {
		if len(c.held.of(ownerID)) == 0 {
			return fmt.Errorf("%s is dying and holds nothing", ownerID)
		}
	}
	return nil
}

func (c *Core) checkRing() error {
	if c.ring == nil {
		if len(c.segs) > 0 || c.space.size > 0 {
			return errors.New("space without a ring")
		}
		return nil
	}
	if c.ring.Removed(c.self) && !c.left {
		return errors.New("the current incarnation has a tombstone")
	}
	if !slices.Equal(c.segs, c.ring.Segments()) {
		return errors.New("segments do not match the ring")
	}
	if !slices.Equal(c.space.own, spansOf(c.segs, c.self)) {
		return errors.New("local space does not match the ring")
	}
	return c.ring.check()
}

// check verifies that the entries are sorted and that the checksum matches the content.
func (r *Ring) check() error {
	other := emptyRing(r.genesis)
	for i, e := range r.entries {
		if i > 0 && e.Start <= r.entries[i-1].Start {
			return fmt.Errorf("entry at %s out of order", toAddr(e.Start))
		}
	}
	if _, err := other.Merge(r.Snapshot()); err != nil {
		return err
	}
	if other.sum != r.sum {
		return errors.New("the ring's checksum does not match its content")
	}
	return nil
}

func (c *Core) checkWork() error {
	for a, r := range c.work.conflicts {
		if h, there := c.held.get(a); !there || r.hold.CIDR.Addr() != a || h.OwnerID == "" {
			return fmt.Errorf("conflicting address %s is not held", a)
		}
	}
	for target, h := range c.work.spaceRequests {
		if h.target != target || h.dueAt().IsZero() {
			return fmt.Errorf("the space request for %s has no deadline", target)
		}
	}
	for gone, d := range c.elections {
		if c.ring != nil && (gone.IsZero() || c.ring.Removed(gone)) {
			return fmt.Errorf("the election about %s is still open although it is decided", gone)
		}
		if d.wants && d.retry.IsZero() && c.electors() != 0 {
			return fmt.Errorf("the election about %s has no deadline", gone)
		}
	}
	return nil
}
