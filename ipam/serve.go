package ipam

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/peer"
)

// serve answers the pending requests that it can, and requests space for the others.
func (c *Core) serve() {
	if c.work.recheck && c.ring != nil {
		c.work.recheck = false
		c.watchAbsence()
	}
	if !c.work.woken && !c.requestsDue() {
		return
	}
	c.work.woken = false
	wanted := map[netip.Prefix]*request{} // prefixes to request from other peers
	dry := map[netip.Prefix]bool{}        // subnets without a free local address
	c.work.pending = slices.DeleteFunc(c.work.pending, func(r *request) bool {
		done := c.answer(r, dry)
		if !done && c.ring != nil && r.kind != kindPrime && !c.work.paused && wanted[r.target()] == nil {
			wanted[r.target()] = r
		}
		c.out.stale = c.out.stale || done
		return done
	})
	if c.ring == nil {
		return
	}
	if c.join != nil { // the current owners are about to be replaced
		clear(c.work.spaceRequests)
		return
	}
	for _, r := range c.work.conflicts {
		if wanted[r.target()] == nil {
			wanted[r.target()] = r
		}
	}
	maps.DeleteFunc(c.work.spaceRequests, func(target netip.Prefix, _ *spaceRequest) bool { return wanted[target] == nil })
	for _, target := range slices.SortedFunc(maps.Keys(wanted), netip.Prefix.Compare) {
		c.requestSpace(target, wanted[target])
	}
}

// target returns the prefix in which r needs space.
func (r *request) target() netip.Prefix {
	if r.kind == kindClaim {
		return netip.PrefixFrom(r.hold.CIDR.Addr(), 32)
	}
	return r.hold.CIDR
}

// answer tries to answer r and reports whether it did. Otherwise it records what r waits for.
func (c *Core) answer(r *request, dry map[netip.Prefix]bool) bool {
	switch r.kind {
	case kindPrime:
		if c.ring != nil {
			c.reply(Reply{ID: r.id})
			return true
		}
	case kindClaim:
		if c.tryClaim(r) {
			return true
		}
	case kindAllocate:
		if c.ring != nil && (!dry[r.hold.CIDR] || len(c.held.of(r.hold.OwnerID)) > 0) {
			if c.tryAllocate(r) {
				return true
			}
			dry[r.hold.CIDR] = true
		}
	}
	switch {
	case c.work.paused:
		r.reason = c.pauseReason()
	case c.ring == nil:
		r.reason = c.ringReason()
		if c.peers.advice != "" {
			r.reason += ". " + c.peers.advice
		}
	case c.left:
		r.reason = "this peer has handed its addresses over and must be reset"
	case c.fenced():
		r.reason = "most peers have been out of reach for longer than --reclaim-after allows"
	}
	return false
}

// findConflicts updates the conflicts, the holdings in other peers' space, after a change of the ring.
func (c *Core) findConflicts() {
	for a := range c.work.conflicts {
		if c.space.owns(toUint(a)) {
			delete(c.work.conflicts, a)
		}
	}
	for _, foreign := range without([]span{c.space.ranges}, c.space.own...) {
		for a := range c.space.held.members(foreign) {
			if c.work.conflicts[toAddr(a)] == nil {
				h, _ := c.held.get(toAddr(a))
				c.work.conflicts[toAddr(a)] = &request{kind: kindClaim, hold: h, conflict: true}
			}
		}
	}
}

// endClaims answers the claims for an address whose owner refused it or is unreachable. by is the user in the refusal, or nil.
func (c *Core) endClaims(p place, owner peer.Name, reason string, by *WireUser, unreachable bool) {
	var holder user
	var label string
	if ownerID, used := strings.CutPrefix(reason, inUse); used { // the text is part of the protocol
		holder = user{peer: owner, ownerID: ownerID}
		if by.GetIdent() == ownerID {
			holder = userOf(owner, by)
		}
		label = c.userLabel(holder)
		reason = inUse + holder.asHolder()
		if holder.peer != owner {
			reason += c.where(holder)
		}
	}
	if reason != "" {
		reason = " - " + reason
	}
	c.work.pending = slices.DeleteFunc(c.work.pending, func(r *request) bool {
		if r.kind != kindClaim || r.hold.CIDR.Addr() != toAddr(p.number) || placeOf(r.hold) != p {
			return false
		}
		c.out.stale = true
		if unreachable && r.assume {
			c.grantClaim(r)
			c.conflicting(r)
		} else {
			text := fmt.Sprintf("Unable to claim: address %s is owned by other peer %s (%s)%s", r.hold.CIDR, owner, c.peers.nicks[owner], reason)
			c.reply(Reply{ID: r.id, Fault: Fault(text), Taken: !unreachable, User: holder.ownerID, Text: label})
		}
		return true
	})
}

// refused records that a peer refused a conflicting address, and which container uses it there.
func (c *Core) refused(p place, owner peer.Name, a *WireAnswer) {
	r, reason := c.work.conflicts[toAddr(p.number)], spelling.Printable(a.GetReason(), maxNick, spelling.Marked)
	if r == nil || placeOf(r.hold) != p {
		return
	}
	r.reason, c.out.stale = reason, true
	if strings.HasPrefix(reason, inUse) {
		c.noteOther(r, userOf(owner, a.GetUser()))
	}
}

// noteOther records the remote user of a conflicting address.
func (c *Core) noteOther(r *request, other user) {
	if r.other == nil || !r.other.same(other) {
		r.other = &other
		c.relist()
		c.logShared(toUint(r.hold.CIDR.Addr()), other.peer)
	}
}
