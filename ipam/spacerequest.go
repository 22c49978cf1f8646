package ipam

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/peer"
)

// spaceRequest is an attempt to get space from other peers, in a subnet or for one address.
//
//	asked one peer ── granted ──► (over)
//	  ▲   │ refused, or no answer in time
//	  │   ▼
//	  │ asked up to three at once
//	  │   │ no peer left
//	  │   ▼
//	  └── resting until next
type spaceRequest struct {
	target netip.Prefix
	asked  map[peer.Name]question
	tried  map[peer.Name]bool // peers that refused or timed out in this round
	next   time.Time          // start of the next round
	tries  int                // rounds without a peer to ask
	lost   bool               // a reachable peer has not answered in this round, so the next begins soon
	slow   bool               // no caller waits, so retry less often
}

type question struct {
	id        uint64
	until     time.Time
	version   int64        // of the request, if it may be answered with a loan
	standsFor netip.Prefix // of the requested number
}

// grant is the space last granted to a peer, with the ID of its request.
type grant struct {
	id    uint64
	delta Delta
}

// fanOut is the number of peers asked in parallel after the first has refused.
const fanOut = 3

const (
	// conflictEvery is the interval between requests for a conflicting address.
	conflictEvery = 30 * time.Second
	// conflictPause delays the first request, because the owner may grant the address based on the usage report.
	conflictPause = 150 * time.Millisecond
)

// givesUnasked reports whether the owner of a processes usage reports.
func (c *Core) givesUnasked(a netip.Addr) bool {
	o, known := ownerAt(c.segs, toUint(a))
	return known && c.peers.heard[o.Owner.Name] != nil
}

// askSooner brings the requests for conflicting addresses forward after peers became reachable, and all requests if some are owners.
func (c *Core) askSooner(owners bool) {
	for _, h := range c.work.spaceRequests {
		if at := c.now.Add(conflictPause); (h.slow || owners) && len(h.asked) == 0 && h.next.After(at) {
			h.next = at
		}
	}
}

// retryAt lets the requests for subnets ask a judge again. Its last free address may have been a surplus loan, which it now has back.
func (c *Core) retryAt(judge peer.Name) {
	for target, h := range c.work.spaceRequests {
		if h.tried[judge] && !target.IsSingleIP() {
			delete(h.tried, judge)
			h.next = time.Time{}
			c.work.woken = true
		}
	}
}

func (h *spaceRequest) dueAt() time.Time {
	if len(h.asked) == 0 {
		return h.next
	}
	var next time.Time
	for _, q := range h.asked {
		next = earliest(next, q.until)
	}
	return next
}

func (c *Core) requestsDue() bool {
	for _, h := range c.work.spaceRequests {
		if at := h.dueAt(); !at.IsZero() && !c.now.Before(at) {
			return true
		}
	}
	return false
}

// requestSpace starts or advances the space request for target.
func (c *Core) requestSpace(target netip.Prefix, r *request) {
	h := c.work.spaceRequests[target]
	if h == nil {
		h = &spaceRequest{target: target, asked: map[peer.Name]question{}, tried: map[peer.Name]bool{}}
		c.work.spaceRequests[target] = h
		if r.conflict && c.givesUnasked(target.Addr()) {
			h.next = c.now.Add(conflictPause)
		}
	}
	if h.slow && !r.conflict { // the number is wanted for another address too
		h.next = c.now
	}
	h.slow = r.conflict
	for n, q := range h.asked {
		if !c.isReachable(n) || !c.now.Before(q.until) {
			delete(h.asked, n)
			h.tried[n] = true
			h.lost = h.lost || c.isReachable(n)
		}
	}
	if c.left || c.fenced() {
		h.rest(c.now)
		return
	}
	if len(h.asked) > 0 || c.now.Before(h.next) {
		return
	}
	if !h.next.IsZero() { // a new round
		h.next = time.Time{}
		clear(h.tried)
	}
	if r.kind == kindClaim {
		c.requestAddress(h, r)
	} else {
		c.requestSubnet(h, r)
	}
}

func (h *spaceRequest) rest(now time.Time) {
	switch {
	case h.slow:
		h.next = now.Add(conflictEvery)
	case h.lost:
		h.next = now.Add(conflictPause)
	default:
		h.next = now.Add(retryEvery)
	}
	h.lost = false
}

// requestSubnet asks owners of parts of the subnet for space.
func (c *Core) requestSubnet(h *spaceRequest, r *request) {
	weights, absent := c.candidates(h)
	n := 1
	if len(h.tried) > 0 {
		n = fanOut
	}
	for ; n > 0 && len(weights) > 0; n-- {
		c.ask(h, c.choose(weights), r)
	}
	if len(h.asked) > 0 {
		c.explain(h.target, "asking other peers for addresses in "+h.target.String())
		return
	}
	h.rest(c.now)
	reason := "no peer has a free address in " + h.target.String()
	if c.role() == roleEphemeral {
		reason = "this host is ephemeral, and no other lends it an address in " + h.target.String()
	}
	if len(absent) > 0 {
		reason += "; not reachable: " + strings.Join(absent, ", ")
	}
	c.explain(h.target, reason)
	if c.cfg.Init.Provisional && len(absent) > 0 {
		c.giveUpSoon(h, absent)
	}
}

// candidates returns the peers that may have free addresses in the subnet, with an estimate of how many. It also returns the labels of the
// unreachable owners.
func (c *Core) candidates(h *spaceRequest) (map[peer.Name]uint64, []string) {
	owned := map[peer.Name]uint64{}
	total := map[peer.Name]uint64{}
	in := hosts(h.target)
	for _, s := range c.segs {
		total[s.Owner.Name] += s.Size()
		if m, some := s.span().intersect(in); some {
			owned[s.Owner.Name] += m.size()
		}
	}
	var absent []string
	for n, size := range owned {
		switch {
		case n == c.cfg.Name || h.tried[n]:
			delete(owned, n)
		case !c.mayAsk(n):
			absent = append(absent, c.label(n))
			delete(owned, n)
		case c.peers.heard[n] != nil: // assume that its free addresses are spread evenly
			owned[n] = max(1, uint64(float64(size)*float64(min(c.peers.heard[n].free, total[n]))/float64(total[n])))
		}
	}
	lasts := func(n peer.Name) bool { return c.roleOf(n) == roleLasting }
	if c.role() == roleEphemeral && slices.ContainsFunc(sortedNames(owned), lasts) {
		maps.DeleteFunc(owned, func(n peer.Name, _ uint64) bool { return !lasts(n) })
	}
	slices.Sort(absent)
	return owned, absent
}

// choose removes a random peer from weights, with a probability proportional to its weight, and returns it.
func (c *Core) choose(weights map[peer.Name]uint64) peer.Name {
	var sum uint64
	for _, w := range weights {
		sum += w
	}
	pick := c.rng.Uint64N(sum)
	for _, n := range sortedNames(weights) {
		if pick < weights[n] {
			delete(weights, n)
			return n
		}
		pick -= weights[n]
	}
	panic("ipam: weights do not add up")
}

// requestAddress asks the owner of a single address for it.
func (c *Core) requestAddress(h *spaceRequest, r *request) {
	owner, known := ownerAt(c.segs, toUint(h.target.Addr()))
	another := c.alsoUses(h)
	switch {
	case known && c.mayAsk(owner.Owner.Name) && owner.Owner != c.self && !h.tried[owner.Owner.Name]:
		c.ask(h, owner.Owner.Name, r)
		c.explain(h.target, "asking its owner "+c.label(owner.Owner.Name))
		return
	case r.conflict && !another.IsZero():
		c.ask(h, another, r)
		return
	case !known:
		c.explain(h.target, "it is not known yet who owns it")
	default:
		c.explain(h.target, "its owner "+c.label(owner.Owner.Name)+" is not reachable")
	}
	h.rest(c.now)
	h.tries++
	if h.tries >= claimTries || r.assume {
		h.tries = 0
		c.endClaims(placeOf(r.hold), owner.Owner.Name, "not reachable", nil, true)
	}
}

// alsoUses returns a reachable peer that also uses the requested address and has not been asked in this round, or the zero Name.
func (c *Core) alsoUses(h *spaceRequest) peer.Name {
	a := toUint(h.target.Addr())
	for _, n := range sortedNames(c.peers.heard) {
		if !h.tried[n] && slices.ContainsFunc(c.peers.heard[n].used, func(s span) bool { return s.has(a) }) {
			return n
		}
	}
	return peer.Name{}
}

// explain sets the reason of all requests that wait for target.
func (c *Core) explain(target netip.Prefix, reason string) {
	for _, r := range c.work.pending {
		if r.target() == target && r.reason != reason {
			r.reason = reason
			c.out.stale = true
		}
	}
}

func (c *Core) newAsk(target netip.Prefix) *WireAsk {
	c.out.count.Asked++
	return &WireAsk{Id: c.rng.Uint64() | 1, Start: spanOf(target).first, Bits: uint32(target.Bits()), Incarnation: c.self.Incarnation}
}

// ask sends a request for the space that r needs to peer n.
func (c *Core) ask(h *spaceRequest, n peer.Name, r *request) {
	a := c.newAsk(h.target)
	if !r.unheld {
		a.Borrow = c.terms()
	}
	if r.kind == kindClaim {
		a.Ident = r.hold.OwnerID
		a.Spare = r.spare
	}
	if r.conflict {
		h, _ := c.held.get(r.hold.CIDR.Addr())
		a.User = c.localUser(h).wire()
	}
	for _, s := range r.more {
		a.MoreFirst = append(a.MoreFirst, s.first)
		a.MoreLast = append(a.MoreLast, s.last)
	}
	h.asked[n] = question{a.Id, c.now.Add(askTimeout), a.Borrow.GetVersion(), standsFor(a.Ident)}
	c.send(n, &WireMessage{Ask: a})
}

// answered processes the answer to a request for space. Granted space has already been merged into the ring.
func (c *Core) answered(from peer.Name, a *WireAnswer) {
	c.joinAnswered(from, a)
	c.reminded(from, a)
	if a.Lent != nil { // the list returns a loan that nobody takes
		c.owe(from)
	}
	for target, h := range c.work.spaceRequests {
		q, there := h.asked[from]
		if !there || q.id != a.GetId() {
			continue
		}
		delete(h.asked, from)
		h.tried[from] = true
		c.work.woken = true
		if a.Lent != nil {
			c.borrow(target, place{a.GetLent(), q.standsFor})
		}
		if !a.GetRefused() {
			clear(h.tried)
			h.tries = 0
			return
		}
		if target.Bits() == 32 {
			p := place{toUint(target.Addr()), q.standsFor}
			if owner, known := ownerAt(c.segs, p.number); !known || owner.Owner.Name == from {
				c.endClaims(p, from, spelling.Printable(a.GetReason(), maxNick, spelling.Marked), a.GetUser(), false)
				h.next = c.now // for other addresses with this number
			}
			if h.slow {
				h.rest(c.now)
			}
			c.refused(p, from, a)
		}
		return
	}
}
