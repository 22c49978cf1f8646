package ipam

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/peer"
)

// work holds the Core's unfinished work.
type work struct {
	pending       []*request                     // in order of arrival
	spaceRequests map[netip.Prefix]*spaceRequest // by subnet, or by single address as a /32
	conflicts     map[netip.Addr]*request        // holdings in other peers' space
	given         map[peer.Name]grant            // the last grant to each peer, to resend if the answer was lost
	repairs       []repair
	readdress     time.Time           // end of the period in which containers are readdressed
	moved         map[netip.Addr]bool // addresses already handled in that period
	paused        bool                // allocation is paused; see Core.paused
	deferred      []inquiry           // requests for space during the pause
	ahead         time.Time           // until then, askAhead has asked already
	wanted        time.Time           // until then, another peer waits for the first ring
	handover      *handover
	woken         bool // a change may have unblocked a request
	reportDue     bool // the last usage report is out of date
	grown         bool // the ring has changed, so runGrants is due
	tidy          bool // a peer may have become a stranger
	recheck       bool // the set of unreachable owners may have changed
}

func newWork() work {
	return work{
		spaceRequests: map[netip.Prefix]*spaceRequest{}, conflicts: map[netip.Addr]*request{}, given: map[peer.Name]grant{},
	}
}

type kind uint8

const (
	kindAllocate kind = iota
	kindClaim
	kindPrime
)

// request is an input that has not been answered yet.
type request struct {
	id       ReqID
	kind     kind
	hold     Holding // Claim: the holding; Allocate: CIDR is the subnet
	anon     bool
	assume   bool
	starts   bool
	spare    bool                // see Claim.Spare
	unheld   bool                // see Acquire
	more     []span              // see Stock.More
	lent     bool                // its judge has lent the address
	from     string              // see Claim.From
	last     map[netip.Addr]bool // see Allocate.Last
	reason   string              // what the request waits for
	conflict bool                // a background claim for a holding that its owner has not granted
	other    *user               // the remote user of a conflicting address, if known
}

func checkOwnerID(ownerID string) Fault {
	switch {
	case ownerID == "":
		return "no container given"
	case len(ownerID) > maxOwnerID:
		return Fault(fmt.Sprintf("a container's name has more than %d bytes", maxOwnerID))
	case spelling.Printable(ownerID, maxOwnerID, spelling.Marked) != ownerID:
		return "a container's name has unprintable characters"
	}
	return ""
}

func (c *Core) enqueue(r *request) {
	c.work.pending = append(c.work.pending, r)
	c.work.woken, c.out.stale = true, true
}

func (c *Core) allocate(in Allocate) {
	if f := checkOwnerID(in.OwnerID); f != "" && !in.Anonymous {
		c.fail(in.ID, f)
		return
	}
	if err := CheckSubnet(in.Subnet, c.cfg.Range); err != nil {
		c.fail(in.ID, Fault(err.Error()))
		return
	}
	r := &request{id: in.ID, kind: kindAllocate, hold: Holding{OwnerID: in.OwnerID, CIDR: in.Subnet, Container: in.Container}, anon: in.Anonymous, last: in.Last}
	if len(c.work.pending) == 0 && c.ring != nil && c.tryAllocate(r) { // fast path: the queue is empty
		return
	}
	c.enqueue(r)
}

// acquirer is the owner ID under which Acquire asks other peers.
const acquirer = "weave:acquire"

func (c *Core) acquire(in Acquire, more []netip.Prefix) {
	r := &request{id: in.ID, kind: kindClaim, hold: Holding{OwnerID: acquirer, CIDR: in.Prefix}, unheld: true}
	if !in.Prefix.IsSingleIP() || !c.inRange(in.Prefix.Addr()) {
		if err := CheckSubnet(in.Prefix, c.cfg.Range); err != nil {
			c.fail(in.ID, Fault(err.Error()))
			return
		}
		r.kind = kindAllocate
	}
	for _, p := range more {
		if p.Overlaps(c.cfg.Range) && len(r.more) < maxRuns {
			r.more = append(r.more, spanOf(p))
		}
	}
	c.enqueue(r)
}

// tryAllocate answers r from the local space and reports whether it could.
func (c *Core) tryAllocate(r *request) bool {
	subnet := r.hold.CIDR
	for _, h := range c.held.of(r.hold.OwnerID) {
		a := h.CIDR.Addr()
		if r.anon || !subnet.Contains(a) || !c.inRange(a) || c.revoked(h) {
			continue
		}
		delete(c.held.dying, r.hold.OwnerID)
		c.reply(Reply{ID: r.id, CIDRs: []netip.Prefix{netip.PrefixFrom(a, subnet.Bits())}})
		return true
	}
	if c.left || c.fenced() || c.paused() {
		return false
	}
	at, found := c.space.lowest(subnet, r.last)
	if !found {
		free := c.behindTickets(subnet)
		if len(free) == 0 || r.unheld {
			return false
		}
		at = free[0].first
	}
	if r.unheld {
		c.reply(Reply{ID: r.id})
		return true
	}
	c.grantAddress(r, at)
	c.askAhead(subnet, at)
	return true
}

// grantAddress answers the allocation r with the address at.
func (c *Core) grantAddress(r *request, at uint32) {
	h := Holding{OwnerID: r.hold.OwnerID, CIDR: netip.PrefixFrom(toAddr(at), r.hold.CIDR.Bits()), Container: r.hold.Container}
	if r.anon {
		h.OwnerID = toAddr(at).String()
	}
	c.hold(h, r.lent)
	c.out.count.Allocated++
	c.reply(Reply{ID: r.id, CIDRs: []netip.Prefix{h.CIDR}, Granted: &h})
}

// hold records and saves a holding. It becomes a loan if lent is set, or if it cannot have its number to itself.
func (c *Core) hold(h Holding, lent bool) {
	a := h.CIDR.Addr()
	old, there := c.held.like(h)
	_, occupied := c.held.get(a)
	lent = c.inRange(a) && (lent || c.held.isBorrowed(h) || c.role() == roleEphemeral || occupied && !there)
	in := c.inRange(a) && !lent
	if there && old.OwnerID == h.OwnerID {
		h.Chosen = old.Chosen
	} else {
		c.work.reportDue = c.work.reportDue || in && (c.join != nil || c.ring != nil && !c.space.owns(toUint(a)))
	}
	c.held.put(h, lent)
	if there && len(c.held.of(old.OwnerID)) == 0 { // h replaced the last holding of a dead container
		delete(c.holders, old.OwnerID)
	}
	if _, known := c.holders[h.OwnerID]; !known && h.Container {
		c.holders[h.OwnerID] = holderInfo{since: c.now.UnixMilli()}
	}
	delete(c.held.dying, h.OwnerID)
	if in {
		c.space.add(toUint(a))
	}
	if s := c.work.conflicts[a]; s != nil && in {
		s.hold = h
	}
	c.saveHolding(h)
	c.relistFor(h)
	c.out.stale = true
}

// relistFor calls relist if a holding may be on the list.
func (c *Core) relistFor(h Holding) {
	if c.held.isBorrowed(h) || c.held.isLater(h) || len(c.debts.listed) > 0 {
		c.relist()
	}
}

// holderInfo describes a container to other peers.
type holderInfo struct {
	name  string // display name
	since int64  // when it got its first address, in milliseconds since 1970; 0 = unknown, which counts as oldest
}

// describeHolder saves a container's name and chosen addresses with its holdings. The names of other holders stay in memory, so that
// a container's start does not wait for the disk again.
func (c *Core) describeHolder(in Describe) {
	held := c.held.of(in.OwnerID)
	if len(held) == 0 {
		return
	}
	it := c.holders[in.OwnerID]
	name := spelling.Printable(in.Name, maxNick, spelling.Marked)
	renamed := it.name != name
	it.name = name
	c.holders[in.OwnerID] = it
	for _, h := range held {
		if !h.Container {
			c.out.stale = true
			continue
		}
		chosen := slices.Contains(in.Chosen, h.CIDR.Addr())
		if chosen == h.Chosen && !renamed {
			continue
		}
		h.Chosen = chosen
		c.held.put(h, false)
		c.saveHolding(h)
		c.out.stale = true
	}
	c.relistFor(held[0])
}

// release ends a holding.
func (c *Core) release(h Holding) {
	defer c.relistFor(h)
	a := h.CIDR.Addr()
	lent := c.held.isBorrowed(h)
	c.save(c.holdingKey(h), nil)
	c.held.drop(h)
	if len(c.held.of(h.OwnerID)) == 0 {
		delete(c.holders, h.OwnerID)
	}
	c.out.count.Freed++
	c.out.stale, c.work.woken = true, true
	if lent || !c.inRange(a) {
		return
	}
	c.space.remove(toUint(a))
	c.passOn(toUint(a))
	if c.work.conflicts[a] != nil { // the owner need not reserve the address any longer
		delete(c.work.conflicts, a)
		if o, known := ownerAt(c.segs, toUint(a)); known && c.peers.reachable[o.Owner.Name] {
			c.sendUsage([]peer.Name{o.Owner.Name}, false)
		}
	}
}

func (c *Core) claim(in Claim) {
	h := Holding{OwnerID: in.OwnerID, CIDR: in.CIDR, Container: in.Container}
	if in.Anonymous && in.CIDR.IsValid() {
		h.OwnerID = in.CIDR.Addr().String()
	}
	if f := checkOwnerID(h.OwnerID); f != "" {
		c.fail(in.ID, f)
		return
	}
	if !in.CIDR.IsValid() || in.CIDR.Addr().Is4In6() {
		c.fail(in.ID, Fault(fmt.Sprintf("Unable to claim: invalid address %s", in.CIDR)))
		return
	}
	c.enqueue(&request{id: in.ID, kind: kindClaim, hold: h, anon: in.Anonymous, assume: in.Assume, starts: in.Starts, from: in.From, spare: in.Spare})
}

// tryClaim grants or refuses r if that needs no other peer, and reports whether it did.
func (c *Core) tryClaim(r *request) bool {
	a := r.hold.CIDR.Addr()
	old, taken := c.held.like(r.hold)
	_, dying := c.held.dying[old.OwnerID]
	switch {
	case taken && old.OwnerID != r.hold.OwnerID && old.OwnerID != r.from && !r.anon && !dying:
		text := fmt.Sprintf("Unable to claim: address %s is already owned by %s", r.hold.CIDR, c.localUser(old).asHolder())
		c.reply(Reply{ID: r.id, Holder: old.OwnerID, Taken: true, User: old.OwnerID, Fault: Fault(text)})
		return true
	case taken && (c.revoked(old) || r.starts && old.OwnerID == r.hold.OwnerID && c.yields(old)):
		other := c.userLabel(oldest(c.usersOf(old)))
		if r.starts {
			c.release(old)
		}
		c.fail(r.id, Fault(fmt.Sprintf("Unable to claim: address %s is in use by %s, which had it first", r.hold.CIDR, other)))
		return true
	case taken && r.anon && old.OwnerID != r.from: // the current holder keeps the address
		r.hold = old
	}
	switch {
	case taken || !c.inRange(a):
	case c.ring == nil:
		if !r.assume {
			return false
		}
		defer c.conflicting(r)
	case c.refuseLent(r):
		return true
	case !c.space.owns(toUint(a)), c.left, (c.paused() || c.fenced()) && !r.assume:
		return false
	}
	c.grantClaim(r)
	return true
}

// refuseLent refuses the claim of an address that another peer has, unless a judge will. It reports whether it did.
func (c *Core) refuseLent(r *request) bool {
	p := placeOf(r.hold)
	if c.held.isLater(r.hold) {
		p = c.held.firstPlace(p.standsFor)
	} else if !c.space.owns(p.number) {
		return false
	}
	others := c.usersAt(p)
	if len(others) == 0 {
		return false
	}
	label := c.userLabel(others[0])
	text := fmt.Sprintf("Unable to claim: address %s is already owned by %s", r.hold.Address(), label)
	c.reply(Reply{ID: r.id, Fault: Fault(text), Taken: true, User: others[0].ownerID, Text: label})
	return true
}

func (c *Core) grantClaim(r *request) {
	if r.unheld {
		c.reply(Reply{ID: r.id})
		return
	}
	reply := Reply{ID: r.id, CIDRs: []netip.Prefix{r.hold.CIDR}}
	if _, had := c.held.like(r.hold); !had && !r.assume {
		reply.Granted = new(r.hold)
	}
	c.hold(r.hold, r.lent)
	c.out.count.Claimed++
	c.reply(reply)
}

// conflicting continues the granted claim r in the background, until the address's owner agrees.
func (c *Core) conflicting(r *request) {
	if c.held.isBorrowed(r.hold) {
		return
	}
	c.work.conflicts[r.hold.CIDR.Addr()] = &request{kind: kindClaim, hold: r.hold, conflict: true, assume: r.assume}
	c.work.woken = true
}

func (c *Core) lookup(in Lookup) {
	out := []netip.Prefix{}
	for _, h := range c.held.of(in.OwnerID) {
		if !in.Subnet.IsValid() || in.Subnet.Contains(h.CIDR.Addr()) {
			out = append(out, h.CIDR)
		}
	}
	c.reply(Reply{ID: in.ID, CIDRs: out})
}

func (c *Core) free(in Free) {
	if !in.Addr.IsValid() {
		all := c.held.of(in.OwnerID)
		if len(all) == 0 {
			c.fail(in.ID, Fault("Delete: no addresses for "+in.OwnerID))
			return
		}
		for _, h := range all {
			c.release(h)
		}
		c.reply(Reply{ID: in.ID})
		return
	}
	h, there := c.held.like(Holding{OwnerID: in.OwnerID, CIDR: netip.PrefixFrom(in.Addr, 0)})
	if !there || h.OwnerID != in.OwnerID {
		c.fail(in.ID, Fault(fmt.Sprintf("Unable to free: Free: address %s not found for %s", in.Addr, in.OwnerID)))
		return
	}
	c.release(h)
	c.reply(Reply{ID: in.ID})
}

func (c *Core) cancel(id ReqID) {
	c.dropRequests(func(r *request) bool { return r.id == id }, ErrCancelled)
	c.cancelRemoval(id)
	if i := slices.IndexFunc(c.debts.waiters, func(w waiter) bool { return w.id == id }); i >= 0 {
		c.debts.waiters = slices.Delete(c.debts.waiters, i, i+1)
		c.fail(id, ErrCancelled)
	}
	if c.work.handover != nil && c.work.handover.id == id {
		c.work.handover = nil
		c.fail(id, ErrCancelled)
	}
}

func (c *Core) dropRequests(which func(*request) bool, f Fault) {
	c.work.pending = slices.DeleteFunc(c.work.pending, func(r *request) bool {
		if !which(r) {
			return false
		}
		c.reply(Reply{ID: r.id, Fault: f, Text: r.reason})
		c.out.stale = true
		return true
	})
}

// died cancels a container's requests and keeps its addresses for holdTime.
func (c *Core) died(ownerID string) {
	c.dropRequests(func(r *request) bool { return r.hold.Container && r.hold.OwnerID == ownerID }, ErrCancelled)
	if slices.ContainsFunc(c.held.of(ownerID), func(h Holding) bool { return h.Container }) {
		c.held.dying[ownerID] = c.now.Add(holdTime)
	}
}

func (c *Core) gone(ownerID string) {
	c.dropRequests(func(r *request) bool { return r.hold.Container && r.hold.OwnerID == ownerID }, ErrCancelled)
	for _, h := range c.held.of(ownerID) {
		if h.Container {
			c.release(h)
		}
	}
}

func (c *Core) expireDead() {
	for ownerID, at := range c.held.dying {
		if !c.now.Before(at) {
			delete(c.held.dying, ownerID)
			c.gone(ownerID)
		}
	}
}

// dueAt returns the earliest deadline of the space requests and the handover.
func (w *work) dueAt() (next time.Time) {
	for _, h := range w.spaceRequests {
		next = earliest(next, h.dueAt())
	}
	if w.handover != nil {
		next = earliest(next, w.handover.next)
	}
	return next
}
