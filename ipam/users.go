package ipam

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/peer"
)

// Containers on several hosts can share an address if they got it before their networks merged or while a host was unreachable. The
// address's owner records the remote users, and tells each of them about the other user. The oldest user keeps the address.

// user is a holder of an address on some peer.
type user struct {
	peer    peer.Name
	ownerID string // empty if not known yet
	name    string // display name
	since   int64  // 0 = unknown
	fixed   bool   // cannot be readdressed: a user chose the address, or the holder is not a container
	seen    time.Time
}

// userTime is how long a remote user is remembered after its last request for the address. Requests repeat every conflictEvery.
const userTime = 4 * conflictEvery

// before reports whether u has a better right to an address than o.
func (u user) before(o user) bool {
	if u.fixed != o.fixed {
		return u.fixed
	}
	return cmp.Or(cmp.Compare(u.since, o.since), u.peer.Compare(o.peer)) < 0
}

func oldest(users []user) user {
	first := users[0]
	for _, u := range users[1:] {
		if u.before(first) {
			first = u
		}
	}
	return first
}

func (u user) wire() *WireUser {
	return &WireUser{Peer: u.peer[:], Ident: u.ownerID, Name: u.name, Since: uint64(u.since), Fixed: u.fixed}
}

// userOf decodes a user. Its peer is n unless w names a valid one.
func userOf(n peer.Name, w *WireUser) user {
	if p, err := nameOf(w.GetPeer()); err == nil {
		n = p
	}
	return user{
		peer: n, ownerID: spelling.Printable(w.GetIdent(), maxOwnerID, spelling.Marked), name: spelling.Printable(w.GetName(), maxNick, spelling.Marked),
		since: int64(min(w.GetSince(), 1<<50)), fixed: w.GetFixed(),
	}
}

// localUser returns the user for a local holding.
func (c *Core) localUser(h Holding) user {
	return user{peer: c.cfg.Name, ownerID: h.OwnerID, name: c.holders[h.OwnerID].name, since: c.holders[h.OwnerID].since, fixed: h.Chosen || !h.Container}
}

// usersOf returns the remote users of an address that is held here. It leaves out those for which it stands for another address.
func (c *Core) usersOf(h Holding) []user {
	if !c.inRange(h.CIDR.Addr()) {
		return nil
	}
	if c.held.isBorrowed(h) {
		if rival, there := c.debts.rivals[placeOf(h)]; there {
			return []user{rival}
		}
		return nil
	}
	a := toUint(h.CIDR.Addr())
	all := c.users[a]
	if s := c.work.conflicts[toAddr(a)]; s != nil {
		if s.other == nil {
			return nil
		}
		all = []user{*s.other}
	}
	return slices.DeleteFunc(slices.Clone(all), func(u user) bool { return standsFor(u.ownerID) != standsFor(h.OwnerID) })
}

// yields reports whether h must leave its address to a remote user.
func (c *Core) yields(h Holding) bool {
	others := c.usersOf(h)
	return len(others) > 0 && (c.held.isBorrowed(h) || oldest(others).before(c.localUser(h)))
}

// noteUser records a remote user of an address that is in use here.
func (c *Core) noteUser(a uint32, u user) {
	u.seen = c.now
	users := c.users[a]
	switch i := slices.IndexFunc(users, func(o user) bool { return o.peer == u.peer }); {
	case i < 0:
		users = append(users, u)
	case u.ownerID == "" || users[i].same(u):
		users[i].seen = c.now
		return
	default:
		users[i] = u
	}
	c.setUsers(a, users)
	if u.ownerID != "" {
		c.logShared(a, u.peer)
	}
}

func (u user) same(o user) bool {
	u.seen = o.seen
	return u == o
}

// shared is an address that is in use here and elsewhere.
type shared struct {
	hold   Holding
	other  user
	yields user // the one of the two users that must get another address
}

// sharedBy returns the pairs that the local holder of a forms with remote users.
func (c *Core) sharedBy(a uint32) []shared {
	h, held := c.held.get(toAddr(a))
	others := c.usersOf(h)
	if !held || len(others) == 0 {
		return nil
	}
	if first := oldest(others); first.before(c.localUser(h)) { // the other remote users yield to first, not to this holder
		return []shared{{h, first, c.localUser(h)}}
	}
	var out []shared
	for _, u := range others {
		out = append(out, shared{h, u, u})
	}
	return out
}

// allShared returns all shared addresses, sorted by address.
func (c *Core) allShared() []shared {
	var out []shared
	for a := range c.users {
		out = append(out, c.sharedBy(a)...)
	}
	for a := range c.work.conflicts {
		out = append(out, c.sharedBy(toUint(a))...)
	}
	if c.role() != roleEphemeral { // it gives them up by itself
		out = append(out, c.disputed()...)
	}
	slices.SortStableFunc(out, func(x, y shared) int { return byAddress(x.hold, y.hold) })
	return out
}

// describe names the users of a shared address and explains how to resolve the conflict.
func (c *Core) describe(s shared) string {
	return fmt.Sprintf("%s is used by %s and by %s: %s", s.hold.Address().Addr(), c.userLabel(c.localUser(s.hold)), c.userLabel(s.other), c.remedy(s))
}

// logShared logs a warning that a is also used on the peer other.
func (c *Core) logShared(a uint32, other peer.Name) {
	for _, s := range c.sharedBy(a) {
		if s.other.peer == other {
			c.event(LevelWarn, c.describe(s))
		}
	}
}

// userLabel formats a user for messages.
func (c *Core) userLabel(u user) string { return u.title() + c.where(u) }

// where returns " on HOST" for a remote user, and otherwise "".
func (c *Core) where(u user) string {
	if u.peer == c.cfg.Name {
		return ""
	}
	return " on " + cmp.Or(c.peers.nicks[u.peer], u.peer.String())
}

// shortID abbreviates a container ID to the usual 12 characters.
func shortID(ownerID string) string {
	if len(ownerID) == 64 {
		return ownerID[:12]
	}
	return ownerID
}

// noteUsed updates the remote users of local addresses from the usage report of peer n.
func (c *Core) noteUsed(n peer.Name, runs []span) {
	runs = disjoint(runs)
	for a := range c.users {
		if !slices.ContainsFunc(runs, func(r span) bool { return r.has(a) }) {
			c.dropUser(a, n)
		}
	}
	for _, r := range runs {
		for _, o := range c.space.own {
			if m, some := o.intersect(r); some {
				for a := range c.space.held.members(m) {
					c.noteUser(a, user{peer: n, since: c.now.UnixMilli()}) // its request for the address brings the details
				}
			}
		}
	}
}

// dropUser removes peer n from the users of a.
func (c *Core) dropUser(a uint32, n peer.Name) {
	left := slices.DeleteFunc(slices.Clone(c.users[a]), func(u user) bool { return u.peer == n })
	if len(left) < len(c.users[a]) {
		c.setUsers(a, left)
	}
}

// passOn grants a freed address to its oldest remote user, if it has one.
func (c *Core) passOn(a uint32) {
	others := c.users[a]
	if len(others) == 0 {
		return
	}
	c.setUsers(a, nil)
	if c.ring != nil && !c.left {
		n := oldest(others).peer
		c.giveFree(Member{n, c.ring.nextIncarnation(n)}, []span{{a, a}})
	}
}

// setUsers replaces the remote users of a. It saves them, so that the address is not allocated to a third holder after a restart.
func (c *Core) setUsers(a uint32, users []user) {
	c.users[a], c.out.stale = users, true
	key := usersPrefix + toAddr(a).String()
	if len(users) == 0 {
		delete(c.users, a)
		c.save(key, nil)
		return
	}
	w := &SavedUsers{}
	for _, u := range users {
		w.Users = append(w.Users, u.wire())
	}
	c.save(key, marshal(w))
}

func (s *Saved) restoreUsers(name string, value []byte) error {
	a, err := netip.ParseAddr(name)
	if err != nil || !a.Is4() {
		return errSaved
	}
	w := &SavedUsers{}
	if err := proto.Unmarshal(value, w); err != nil {
		return err
	}
	for _, u := range w.GetUsers() {
		if n, err := nameOf(u.GetPeer()); err == nil {
			s.users[toUint(a)] = append(s.users[toUint(a)], userOf(n, u))
		}
	}
	return nil
}

// runUsers drops remote users whose peer is reachable but no longer asks for the address, or was removed.
func (c *Core) runUsers() {
	for a, list := range c.users {
		for _, u := range list {
			reachable := c.peers.reachable[u.peer]
			if reachable && !c.now.Before(u.seen.Add(userTime)) || !reachable && c.ring.nextIncarnation(u.peer) > 1 {
				c.dropUser(a, u.peer)
			}
		}
	}
}

func (c *Core) usersDue() (next time.Time) {
	for _, list := range c.users {
		for _, u := range list {
			if c.peers.reachable[u.peer] {
				next = earliest(next, u.seen.Add(userTime))
			}
		}
	}
	return next
}

// repair is a Repair request that waits for containers to be readdressed.
type repair struct {
	id    ReqID
	until time.Time
	did   []string
}

// repair starts a Repair request.
func (c *Core) repair(id ReqID) {
	r := repair{id: id, until: c.now.Add(repairTime)}
	for _, s := range c.allShared() {
		if s.yields.fixed {
			r.did = append(r.did, fmt.Sprintf("weave cannot replace %s of %s: %s", s.hold.Address().Addr(), c.userLabel(s.yields), c.remedy(s)))
		} else {
			r.did = append(r.did, fmt.Sprintf("%s gets another address instead of %s", c.userLabel(s.yields), s.hold.CIDR.Addr()))
		}
	}
	if len(c.allShared()) > 0 {
		c.send(peer.Name{}, &WireMessage{Readdress: true})
		c.readdress()
	}
	for _, s := range c.work.conflicts {
		if s.other == nil {
			r.did = append(r.did, fmt.Sprintf("claiming %s, in use by %s, from its owner again", s.hold.Address().Addr(), c.localUser(s.hold).title()))
		}
		s.reason = ""
		delete(c.work.spaceRequests, s.target())
	}
	for n, f := range c.peers.faults {
		if f.otherRange {
			r.did = append(r.did, c.label(n)+" has another range: launch it again with --ipalloc-range "+c.cfg.Range.String())
		} else {
			r.did = append(r.did, "comparing the division of the range with "+c.label(n)+" again")
		}
	}
	slices.Sort(r.did)
	c.work.woken = true
	c.gossip.soon(c.now)
	c.work.repairs = append(c.work.repairs, r)
}

// readdress opens a period in which local containers that share an address with an older one are readdressed. A period is needed because,
// of three containers with one address, two may learn of each other only after the third has moved.
func (c *Core) readdress() {
	c.work.readdress, c.work.moved = c.now.Add(repairTime), map[netip.Addr]bool{}
}

// runRepairs emits Readdress effects, and answers Repair requests that are complete or have timed out.
func (c *Core) runRepairs() {
	if c.now.Before(c.work.readdress) {
		for _, s := range c.allShared() {
			if a := s.hold.CIDR.Addr(); s.yields.peer == c.cfg.Name && !s.yields.fixed && !c.work.moved[a] {
				c.work.moved[a] = true
				c.out.Readdress = append(c.out.Readdress, s.hold)
			}
		}
	}
	if len(c.work.repairs) == 0 {
		return
	}
	done := !slices.ContainsFunc(c.allShared(), func(s shared) bool { return !s.yields.fixed })
	c.work.repairs = slices.DeleteFunc(c.work.repairs, func(r repair) bool {
		if !done && c.now.Before(r.until) {
			return false
		}
		c.reply(Reply{ID: r.id, Text: strings.Join(slices.Compact(r.did), "\n")})
		return true
	})
}

func (c *Core) repairsDue() time.Time {
	if len(c.work.repairs) == 0 {
		return time.Time{}
	}
	return c.work.repairs[0].until
}
