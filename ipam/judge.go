package ipam

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/peer"
)

const (
	// inUse is the prefix of the reason for refusing an address that is in use.
	inUse = "in use by "
	// textMoved is the reason for refusing an address of another owner.
	textMoved    = "it has another owner now"
	textNoneFree = "no free address"
	textReserved = "its owner keeps it for other containers"
	// reserveRatio is how many addresses of a subnet an owner lends for each that it keeps free.
	reserveRatio = 7
	maxDeferred  = 1024
)

// An inquiry is a message with a WireAsk.
type inquiry struct {
	from peer.Name
	*WireMessage
}

// onlyBorrows reports whether the sender wants no space.
func (q inquiry) onlyBorrows() bool { return q.Ask.GetBorrow().GetTimeout() > 0 }

// asked answers a peer's request for space.
func (c *Core) asked(q inquiry) {
	if g, there := c.work.given[q.from]; there && g.id == q.Ask.GetId() {
		c.send(q.from, &WireMessage{Delta: c.wireDelta(g.delta), Answer: &WireAnswer{Id: g.id}})
		return
	}
	switch target, err := prefixOf(q.Ask.GetStart(), q.Ask.GetBits()); {
	case err != nil, target.Bits() > MinSubnet && target.Bits() != 32, len(q.Ask.MoreFirst) != len(q.Ask.MoreLast),
		len(q.Ask.MoreFirst) > maxRuns, q.Ask.GetBorrow().GetVersion() > maxLoanVersion:
		c.out.count.BadMessages++
	case c.ring == nil:
		c.refuse(q, "there is no ring yet", nil)
	case c.left || c.fenced():
		c.refuse(q, "this peer is not granting addresses at the moment", nil)
	case c.ring.Removed(Member{q.from, q.Ask.GetIncarnation()}):
		c.sendState(q.from, false) // it has left since it asked, or must first learn of its removal
	case c.paused() && (target.Bits() != 32 || q.Ask.User == nil): // an address that the peer already uses is not deferred
		c.work.deferred = append(c.work.deferred[max(len(c.work.deferred)+1-maxDeferred, 0):], q)
	case target.Bits() == 32:
		c.judge(q, place{q.Ask.GetStart(), standsFor(q.Ask.GetIdent())})
	case q.onlyBorrows() && c.role() != roleEphemeral:
		c.lendAny(q, target)
	default:
		c.grantShare(q, target)
	}
}

func (c *Core) refuse(q inquiry, reason string, by *WireUser) {
	m := &WireMessage{Answer: &WireAnswer{Id: q.Ask.GetId(), Refused: true, Reason: reason, User: by}}
	m.Digest = c.ring != nil // the requester's ring may be out of date
	if _, known := ownerAt(c.segs, q.Ask.GetStart()); known && reason == textMoved {
		m.Delta = c.wireDelta(Delta{Genesis: c.ring.genesis, Entries: []Entry{c.ring.entries[c.ring.covering(q.Ask.GetStart())]}})
	}
	c.send(q.from, m)
}

// judge answers the request for one address. It grants a free number, lends an address whose number stands for others too, and refuses an
// address that is in use.
func (c *Core) judge(q inquiry, p place) {
	h, held := c.held.get(toAddr(p.number))
	asks := userOf(q.from, q.Ask.User)
	asks.peer = q.from
	if conflict := c.work.conflicts[toAddr(p.number)]; conflict != nil && q.Ask.User != nil { // both use it, and its owner is unreachable
		c.noteOther(conflict, asks)
		c.refuse(q, inUse+h.OwnerID, c.localUser(h).wire())
		return
	}
	rivals := slices.DeleteFunc(c.usersAt(p), func(u user) bool { return u.peer == q.from })
	busy := held || c.space.lent.has(p.number)
	kept := c.space.kept[p.address()] || c.space.kept[toAddr(p.number)] && !held
	lends := q.Ask.Borrow != nil && c.role() != roleEphemeral
	switch {
	case !c.space.owns(p.number):
		c.refuse(q, textMoved, nil)
	case len(rivals) == 0 && q.Ask.GetSpare() && (kept || q.onlyBorrows() && c.keepsTickets(p.standsFor.Masked())):
		c.refuse(q, textReserved, nil)
	case lends && len(rivals) == 0 && (busy || q.onlyBorrows()):
		c.lend(q, p)
	case !busy:
		wanted := []span{{p.number, p.number}}
		for i, first := range q.Ask.MoreFirst {
			wanted = append(wanted, span{first, max(first, q.Ask.MoreLast[i])})
		}
		c.donate(q, c.freeIn(wanted))
	default:
		if held && q.Ask.User != nil {
			c.noteUser(p.number, asks)
		}
		if len(rivals) == 0 { // no loan is possible, so the sender tries its next ticket
			rivals = c.usersOfNumber(p.number)
		}
		c.refuse(q, inUse+rivals[0].ownerID, oldest(rivals).wire())
	}
}

// usersOfNumber returns all known users of a number, whatever it stands for. Of the users of one address, the first has the best right.
func (c *Core) usersOfNumber(number uint32) (all []user) {
	for _, b := range c.ledger.borrowers[number] {
		l := c.ledger.accounts[b.peer].loans[b.place]
		all = append(all, user{peer: b.peer, ownerID: b.ownerID(), name: l.name, since: l.since, fixed: true})
	}
	yields := func(u user) time.Duration { return min(c.ledger.accounts[u.peer].timeout, 1) } // only an ephemeral peer does so by itself
	slices.SortFunc(all, func(a, b user) int {
		return cmp.Or(cmp.Compare(yields(a), yields(b)), cmp.Compare(a.since, b.since), a.peer.Compare(b.peer), cmp.Compare(a.ownerID, b.ownerID))
	})
	if h, held := c.held.get(toAddr(number)); held {
		all = slices.Insert(all, 0, c.localUser(h))
	}
	return append(all, c.users[number]...)
}

// usersAt returns those of usersOfNumber that use the same address.
func (c *Core) usersAt(p place) []user {
	return slices.DeleteFunc(c.usersOfNumber(p.number), func(u user) bool { return standsFor(u.ownerID) != p.standsFor })
}

// isUsed reports whether usersAt has any.
func (c *Core) isUsed(p place) bool {
	_, held := c.held.at(p)
	return held || slices.ContainsFunc(c.ledger.borrowers[p.number], func(b borrower) bool { return b.place == p }) ||
		slices.ContainsFunc(c.users[p.number], func(u user) bool { return standsFor(u.ownerID) == p.standsFor })
}

// behindTickets returns the free local addresses of a subnet whose numbers are in use as tickets. They are allocated last.
func (c *Core) behindTickets(subnet netip.Prefix) (free []span) {
	for _, used := range []*bitmap{&c.space.held, &c.space.lent} {
		for number := range used.members(hosts(subnet)) {
			if c.space.owns(number) && !c.isUsed(place{number: number}) {
				free = append(free, span{number, number})
			}
		}
	}
	return c.space.usable(disjoint(free), subnet)
}

// lend records a loan, and answers the request for it.
func (c *Core) lend(q inquiry, p place) {
	a := c.accountOf(q.from)
	if len(a.loans) >= maxLoans || len(c.ledger.accounts) >= maxAccounts {
		c.refuse(q, "too many addresses are lent", nil)
		return
	}
	if o := c.peers.heard[q.from]; o != nil && q.Ask.User != nil { // the loan ends a conflict
		o.used = without(o.used, span{p.number, p.number})
		c.dropUser(p.number, q.from)
	}
	a.renew(c.now, q.Ask.Borrow)
	loans := map[place]loan{p: {since: c.now.UnixMilli()}}
	maps.Copy(loans, a.loans)
	loans[p] = loan{loans[p].name, a.version, loans[p].since}
	c.setLoans(q.from, a, loans)
	c.send(q.from, &WireMessage{Answer: &WireAnswer{Id: q.Ask.GetId(), Lent: &p.number}})
}

// lendAny lends a random address in the upper half of those that are free in a subnet. It is thus seldom one that a borrower still uses
// after its timeout.
func (c *Core) lendAny(q inquiry, subnet netip.Prefix) {
	var reserve uint64
	var kept []span
	if q.onlyBorrows() {
		reserve = c.reserveIn(subnet)
		kept = runsOf(slices.Collect(maps.Keys(c.space.kept)))
	}
	gaps := without(c.space.usable(c.space.gaps(hosts(subnet)), subnet), kept...)
	if sizeOf(gaps) <= reserve {
		gaps = append(gaps, without(c.behindTickets(subnet), kept...)...)
	}
	free := sizeOf(gaps)
	if free <= reserve {
		c.refuse(q, textNoneFree, nil)
		return
	}
	skip := free/2 + c.rng.Uint64N(free-free/2)
	for skip >= gaps[0].size() {
		skip -= gaps[0].size()
		gaps = gaps[1:]
	}
	c.lend(q, place{number: gaps[0].first + uint32(skip)})
	c.askAhead(subnet, hosts(subnet).first)
}

// reserveIn returns how many free addresses of a subnet this peer keeps from ephemeral peers.
func (c *Core) reserveIn(subnet netip.Prefix) (lent uint64) {
	for number, list := range c.ledger.borrowers {
		for _, b := range list {
			if subnet.Contains(b.address()) && c.space.owns(number) && c.ledger.accounts[b.peer].timeout > 0 {
				lent++
			}
		}
	}
	return (lent + reserveRatio - 1) / reserveRatio
}

// keepsTickets reports whether this peer has only its reserve left in a small subnet outside the range.
func (c *Core) keepsTickets(subnet netip.Prefix) bool {
	if !subnet.IsValid() || subnet.Addr().BitLen()-subnet.Bits() > 12 {
		return false
	}
	reserve := c.reserveIn(subnet)
	var free uint64
	for a := subnet.Addr().Next(); subnet.Contains(a.Next()) && reserve > 0 && free <= reserve; a = a.Next() {
		if p := c.held.firstPlace(netip.PrefixFrom(a, subnet.Bits())); c.space.owns(p.number) && !c.isUsed(p) {
			free++
		}
	}
	return reserve > 0 && free <= reserve
}

// verdict judges the loans of a list that are in this peer's space, or in that of an absent owner. The list must be in the ledger.
func (c *Core) verdict(n peer.Name, w *WireLoans) *WireVerdict {
	const maxRefused = 256 // they fit in a message
	v := &WireVerdict{Version: w.GetVersion(), Complete: w.GetComplete(), Unseen: map[uint32]int64{}}
	audits := map[peer.Name]bool{}
	for _, one := range w.GetLoans() {
		p, _ := one.place()
		owner, _ := ownerAt(c.segs, p.number)
		if c.peers.reachable[owner.Owner.Name] {
			continue
		}
		users := c.usersAt(p)
		var unseen int64
		if owner.Owner.Name != c.cfg.Name {
			unseen = max(c.now.UnixMilli()-c.ledger.sightings[owner.Owner.Name], 1)
			users = slices.DeleteFunc(users, func(u user) bool { return u.peer != n && !c.isReachable(u.peer) }) // their loans may have ended
			if c.mayHaveFreed(users[0].peer, p, n) {
				audits[users[0].peer] = true
				continue
			}
		}
		v.Judged++
		v.Unseen[p.number] = unseen
		if first := users[0]; first.peer != n && len(v.Refused) < maxRefused {
			refused := p.wire()
			refused.Rival = first.wire()
			v.Refused = append(v.Refused, refused)
		}
	}
	for _, rival := range sortedNames(audits) {
		c.send(rival, &WireMessage{LoansWanted: true})
	}
	return v
}

// mayHaveFreed reports whether a rival's last list is older than n's loan of the same place. A deputy may have missed the next.
func (c *Core) mayHaveFreed(rival peer.Name, p place, n peer.Name) bool {
	a := c.accountOf(rival)
	_, lent := a.loans[p]
	return lent && rival != n && rival != c.cfg.Name && a.listed < c.accountOf(n).loans[p].since
}
