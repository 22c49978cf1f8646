package ipam

import (
	"maps"
	"math"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/peer"
)

// confirmAgain is the first interval between lists for a judge that has not answered. It grows to conflictEvery.
const confirmAgain = 500 * time.Millisecond

// debts is the borrower's side of its loans.
type debts struct {
	listed  map[place]debt
	version int64
	changed bool                // the list must be broadcast
	owed    map[peer.Name]int64 // the judges that must answer a list which is complete up to that version
	asks    map[uint64]place    // requests to judges that keep no ledger, by ID
	rivals  map[place]user      // who has the better right to a listed address
	since   time.Time           // when owed last grew
	next    time.Time           // when the list is sent to the judges in owed
	again   time.Time           // when refusals and such judges are tried again
	heir    peer.Name           // see shed
	waiters []waiter
}

// A debt is a local holding that its judge knows only from the list.
type debt struct {
	Holding
	judge peer.Name // the owner of its number
}

// A waiter is a request that ends when the judges have answered.
type waiter struct {
	id    ReqID
	until time.Time // zero = no limit
}

// relist derives the list of loans from the holdings and the ring, and notes which judges must hear of it.
func (c *Core) relist() {
	d := &c.debts
	listed := map[place]debt{}
	loans := map[place]loan{}
	list := func(p place, h Holding) {
		if !c.left {
			s, _ := ownerAt(c.segs, p.number)
			listed[p] = debt{h, s.Owner.Name}
			loans[p] = loan{name: spelling.Printable(c.localUser(h).title(), maxLoanName, spelling.Marked)}
		}
	}
	for p, h := range c.held.borrowed {
		list(p, h)
	}
	for p := range c.held.later {
		h, _ := c.held.at(p)
		list(c.held.firstPlace(p.standsFor), h)
	}
	for _, r := range c.work.conflicts {
		if r.collides() {
			list(placeOf(r.hold), r.hold)
		}
	}
	for _, all := range []map[place]debt{d.listed, listed} {
		for p, one := range all {
			if d.listed[p].judge != listed[p].judge {
				c.owe(one.judge)
			}
		}
	}
	maps.DeleteFunc(d.rivals, func(p place, _ user) bool { return listed[p].OwnerID == "" })
	own := c.accountOf(c.cfg.Name)
	d.listed = listed
	c.reviewLeases()
	d.changed = d.changed || !maps.Equal(own.loans, loans)
	c.setLoans(c.cfg.Name, own, loans)
}

// owe sends the list to a reachable peer until it answers.
func (c *Core) owe(n peer.Name) {
	if c.peers.reachable[n] {
		c.debts.owed[n] = c.nextVersion()
		c.debts.since = c.now
		c.debts.next = c.now
	}
}

// reconfirm has all loans judged again.
func (c *Core) reconfirm() {
	c.leases.deputies = nil
	for _, one := range c.debts.listed {
		c.owe(one.judge)
	}
}

// nextVersion returns a version for a list or a request. The clock keeps it growing across restarts; a verdict corrects one that was set back.
func (c *Core) nextVersion() int64 {
	c.debts.version = max(c.debts.version+1, c.now.UnixMicro())
	return c.debts.version
}

// loanTime returns the milliseconds of absence after which this peer's loans end, or 0 if they never do.
func (c *Core) loanTime() int64 {
	return min((c.cfg.Ephemeral + c.cfg.Ephemeral/overtime).Milliseconds(), math.MaxUint32)
}

// terms returns this peer's list without the loans.
func (c *Core) terms() *WireLoans {
	return &WireLoans{Borrower: c.cfg.Name[:], Incarnation: c.self.Incarnation, Version: c.nextVersion(), Timeout: uint32(c.loanTime())}
}

// ownLoans returns this peer's list.
func (c *Core) ownLoans() *WireLoans {
	w := c.terms()
	all := c.accountOf(c.cfg.Name).wire(c.cfg.Name).Loans
	if len(all) > maxLoans { // those that this peer judges itself are safe without the list
		all = slices.DeleteFunc(all, func(one *WireLoan) bool { return c.space.owns(one.Number) })
	}
	w.Loans = all[:min(len(all), maxLoans)]
	w.Complete = w.Version
	for _, h := range c.work.spaceRequests {
		for _, q := range h.asked {
			if q.version != 0 {
				w.Complete = min(w.Complete, q.version)
			}
		}
	}
	return w
}

// borrow gives a lent address to the request that waits for it.
func (c *Core) borrow(target netip.Prefix, p place) {
	if !target.Contains(toAddr(p.number)) || !c.space.ranges.has(p.number) {
		c.out.count.BadMessages++
		return
	}
	h, held := c.held.at(p)
	i := slices.IndexFunc(c.work.pending, func(r *request) bool {
		return r.kind != kindPrime && !r.unheld && r.target() == target && standsFor(r.hold.OwnerID) == p.standsFor
	})
	switch {
	case held:
		c.toLoan(h)
	case i >= 0 && len(c.ownLoans().Loans) < maxLoans: // several judges may lend the last one at once
		r := c.work.pending[i]
		r.lent = true
		c.work.pending = slices.Delete(c.work.pending, i, i+1)
		if r.kind == kindClaim {
			c.grantClaim(r)
		} else {
			c.grantAddress(r, p.number)
		}
	}
}

// toLoan makes a holding do without its number.
func (c *Core) toLoan(h Holding) {
	if a := h.CIDR.Addr(); !c.held.isBorrowed(h) {
		c.save(c.holdingKey(h), nil)
		c.held.borrow(h)
		c.held.inside.remove(toUint(a))
		c.space.remove(toUint(a))
		delete(c.work.conflicts, a)
		c.saveHolding(h)
		c.relist()
		c.out.stale = true
	}
}

// takeVerdict processes a judge's answer to a list.
func (c *Core) takeVerdict(from peer.Name, v *WireVerdict) {
	d := &c.debts
	if v.GetVersion() > d.version && v.GetVersion() < maxLoanVersion {
		d.version = v.GetVersion()
		d.changed = true
	}
	since, owed := d.owed[from]
	if !owed && len(v.GetRefused()) > len(d.rivals) { // it may be about an earlier holder
		c.owe(from)
	}
	if !owed || v.GetComplete() < since {
		return
	}
	rivals := map[place]user{}
	for _, one := range v.GetRefused() {
		p, _ := one.place()
		rivals[p] = userOf(from, one.GetRival())
	}
	asked := min(v.GetVersion()/1000, c.now.UnixMilli()) // the answer may have waited through a suspension
	complete := true
	for p, one := range d.listed {
		unseen, judged := v.GetUnseen()[p.number]
		switch {
		case one.judge == from && judged && unseen == 0:
			c.renewLease(p, asked, rivals[p])
		case c.leases.orphans[p] && unseen > 0:
			c.extendLease(p, from, asked, c.now.UnixMilli()-unseen, rivals[p])
		case one.judge == from || c.leases.orphans[p]: // the rings or the reachable peers differ
			complete = false
		}
	}
	if complete || len(d.listed) > maxLoans {
		delete(d.owed, from)
		c.retryAt(from)
	}
}

// setRival records who has the better right to a listed address. The zero user stands for nobody.
func (c *Core) setRival(p place, u user) {
	d := &c.debts
	if d.rivals[p] == u {
		return
	}
	c.out.stale = true
	delete(d.rivals, p)
	if one, listed := d.listed[p]; listed && !u.peer.IsZero() {
		d.rivals[p] = u
		c.event(LevelWarn, "a borrowed address may have another holder", "address", p.address(), "here", c.localUser(one.Holding).title(), "there", c.userLabel(u))
	}
}

// disputed returns the listed addresses to which others have the better right.
func (c *Core) disputed() (all []shared) {
	for _, p := range slices.SortedFunc(maps.Keys(c.debts.rivals), place.compare) {
		h := c.debts.listed[p].Holding
		all = append(all, shared{h, c.debts.rivals[p], c.localUser(h)})
	}
	return all
}

// revoked reports whether this peer is ephemeral, and has lost an address.
func (c *Core) revoked(h Holding) bool {
	return c.role() == roleEphemeral && c.inRange(h.CIDR.Addr()) && !c.debts.rivals[placeOf(h)].peer.IsZero()
}

// runDebts sends the list where it is due, and answers the requests that have waited for the judges.
func (c *Core) runDebts() {
	d := &c.debts
	if !d.again.IsZero() && !c.now.Before(d.again) {
		d.again = time.Time{}
		c.reconfirm()
	}
	maps.DeleteFunc(d.owed, func(n peer.Name, _ int64) bool { return !c.peers.reachable[n] })
	c.runLeases()
	c.shed()
	if d.changed {
		d.changed = false
		c.send(peer.Name{}, &WireMessage{Loans: c.ownLoans()})
	}
	if !c.now.Before(d.next) {
		clear(d.asks)
		for _, n := range sortedNames(d.owed) {
			c.remind(n)
			d.next = c.now.Add(min(max(c.now.Sub(d.since)/4, confirmAgain), conflictEvery))
		}
	}
	if len(d.rivals)+len(d.asks) > 0 && d.again.IsZero() {
		d.again = c.now.Add(conflictEvery)
	}
	d.waiters = slices.DeleteFunc(d.waiters, func(w waiter) bool {
		done := len(d.owed)+len(d.asks) == 0 && (len(d.listed) == 0 || !c.paused()) || !w.until.IsZero() && !c.now.Before(w.until)
		if done && !c.leases.stranded {
			c.revokeLapsed()
		}
		if done {
			c.reply(Reply{ID: w.id})
		}
		return done
	})
	c.saveLeases()
}

// remind sends the list to a judge. One that keeps no ledger is asked for the numbers themselves.
func (c *Core) remind(n peer.Name) {
	d := &c.debts
	if c.lends(n) {
		w := c.ownLoans()
		w.Confirm = true
		if m := (&WireMessage{Loans: w, Digest: true}); c.work.handover != nil {
			c.sendWithLedger(n, m)
		} else {
			c.send(n, m)
		}
		return
	}
	delete(d.owed, n)
	for _, p := range slices.SortedFunc(maps.Keys(d.listed), place.compare) {
		if d.listed[p].judge == n {
			a := c.newAsk(netip.PrefixFrom(toAddr(p.number), 32))
			a.Ident = d.listed[p].OwnerID
			d.asks[a.Id] = p
			c.send(n, &WireMessage{Ask: a})
		}
	}
}

// reminded processes the answer to a request of remind.
func (c *Core) reminded(from peer.Name, a *WireAnswer) {
	p, asked := c.debts.asks[a.GetId()]
	delete(c.debts.asks, a.GetId())
	switch ownerID, used := strings.CutPrefix(a.GetReason(), inUse); {
	case !asked:
	case c.lends(from): // its role was not known
		c.owe(from)
	case used && standsFor(ownerID) == p.standsFor:
		c.setLease(p, lease{}, userOf(from, a.GetUser()))
	default:
		c.renewLease(p, c.now.UnixMilli(), user{})
	}
}

// shed gives an ephemeral peer's space to a lasting one, once that has confirmed its loans. The space comes from the peer's own past, or
// from an owner that is ephemeral too, and so cannot lend.
func (c *Core) shed() {
	d := &c.debts
	if c.role() != roleEphemeral || c.space.size == 0 || c.left || c.paused() || c.fenced() || len(c.work.pending) > 0 {
		d.heir = peer.Name{}
		return
	}
	heirs := slices.DeleteFunc(c.peers.withGenesis(c.ring.genesis.ID()), func(n peer.Name) bool { return c.roleOf(n) != roleLasting })
	switch _, owed := d.owed[d.heir]; {
	case len(heirs) == 0:
		d.heir = peer.Name{}
	case d.changed || !slices.Contains(heirs, d.heir):
		d.heir = slices.MinFunc(heirs, peer.Name.Compare)
		c.owe(d.heir)
	case !owed:
		c.give(Member{d.heir, c.ring.nextIncarnation(d.heir)}, c.space.own)
		d.heir = peer.Name{}
	}
}

func (d *debts) dueAt() time.Time {
	next := d.again
	if len(d.owed)+len(d.asks) > 0 {
		next = earliest(next, d.next)
	}
	for _, w := range d.waiters {
		next = earliest(next, w.until)
	}
	return next
}
