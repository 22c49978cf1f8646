package ipam

import (
	"maps"
	"slices"
	"time"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/peer"
)

// peerTable holds what the Core knows about other peers.
type peerTable struct {
	reachable  map[peer.Name]bool
	nicks      map[peer.Name]string
	heard      map[peer.Name]*peerState   // reachable peers that have an allocator with the same range
	away       map[peer.Name]time.Time    // since when each unreachable owner has been unreachable
	met        map[peer.Name]bool         // peers that have been reachable since the start
	faults     map[peer.Name]disagreement // with reachable peers
	marks      map[peer.Name]mark         // of the owners
	gone       map[peer.Name]bool         // see Reachable.Gone
	companions map[peer.Name]bool         // the reachable peers when this peer was last not outvoted
	electors   int                        // 0 until the first Reachable
	advice     string                     // see Reachable.Advice

	awaited    map[peer.Name]*reportWait // peers whose usage report is outstanding
	pauseUntil time.Time                 // end of the pause for these reports
	silent     map[peer.Name]bool        // peers without an allocator for this range
	whole      time.Time                 // when another peer's full copy of the ring was last merged
	geneses    map[uint64]Genesis        // geneses of foreign rings, by ID
	inquired   map[uint64]time.Time      // when each foreign ring was last requested
}

// peerState is the state of another peer's allocator, as of its last message.
type peerState struct {
	genesis, sum uint64
	free         uint64
	role         role
	timed        bool // its clock has been compared since it became reachable

	reported    bool // a usage report has arrived; the fields below come from it
	joining     uint64
	incarnation uint32
	at          time.Time
	sent        int64  // by the sender's clock
	used        []span // addresses that it uses in other peers' space
}

func newPeerTable() peerTable {
	return peerTable{
		reachable: map[peer.Name]bool{}, nicks: map[peer.Name]string{}, heard: map[peer.Name]*peerState{},
		away: map[peer.Name]time.Time{}, met: map[peer.Name]bool{}, faults: map[peer.Name]disagreement{}, marks: map[peer.Name]mark{},
		awaited: map[peer.Name]*reportWait{}, silent: map[peer.Name]bool{}, geneses: map[uint64]Genesis{}, inquired: map[uint64]time.Time{},
	}
}

// setReachable updates the set of reachable peers.
func (c *Core) setReachable(in Reachable) {
	w := &c.peers
	lasting := func(n peer.Name) bool { return !slices.Contains(in.Ephemeral, n) }
	alone := !slices.ContainsFunc(sortedNames(w.reachable), lasting)
	departs := func(n peer.Name) bool {
		_, stays := in.Peers[n]
		return w.reachable[n] && !stays
	}
	if slices.ContainsFunc(c.owners, departs) || slices.ContainsFunc(sortedNames(c.ledger.sightings), departs) {
		c.noteSightings()
	}
	var fresh []peer.Name
	for n, nick := range in.Peers {
		if n == c.cfg.Name {
			continue
		}
		if !w.reachable[n] {
			fresh = append(fresh, n)
		}
		w.reachable[n], w.met[n] = true, true
		delete(w.away, n)
		c.learnNick(n, nick)
	}
	for n := range w.reachable {
		if _, still := in.Peers[n]; !still {
			delete(w.reachable, n)
			delete(w.heard, n)
			if w.faults[n].otherRange { // it may be relaunched with this range
				delete(w.silent, n)
			}
			delete(w.faults, n)
			delete(w.awaited, n)
			delete(c.work.given, n)
			delete(c.gossip.stateSent, n)
			c.work.tidy = true
			if c.isOwner(n) { // its last grants may have reached only some
				c.gossip.soon(c.now)
			}
		}
	}
	w.gone = map[peer.Name]bool{}
	for _, n := range in.Gone {
		w.gone[n] = true
	}
	if c.cfg.ReclaimAfter > 0 && !c.outvoted() {
		w.companions = maps.Clone(w.reachable)
	}
	if in.Electors != w.electors || in.Advice != w.advice || len(fresh) > 0 {
		w.electors = in.Electors
		w.advice = in.Advice
		c.work.woken = true
	}
	if len(fresh) > 0 {
		c.gossip.greet = append(c.gossip.greet, fresh...)
		c.gossip.soon(c.now)
		c.awaitReports(fresh, in.Ephemeral, alone)
		c.askSooner(slices.ContainsFunc(fresh, c.isOwner))
	}
	c.leases.stranded = !slices.ContainsFunc(sortedNames(w.reachable), lasting)
	c.relist()
	if slices.ContainsFunc(fresh, c.isOwner) {
		c.reconfirm()
	}
	c.out.stale, c.out.table = true, nil
	c.work.recheck = true
}

// learnNick records and saves a peer's nickname.
func (c *Core) learnNick(n peer.Name, nick string) {
	nick = spelling.Printable(nick, maxNick, spelling.Marked)
	if nick == "" || c.peers.nicks[n] == nick || len(c.peers.nicks) >= maxTombs {
		return
	}
	c.peers.nicks[n] = nick
	c.save(nickPrefix+n.String(), []byte(nick))
	c.out.stale, c.out.table = true, nil
}

// isReachable reports whether n is this peer or a reachable one.
func (c *Core) isReachable(n peer.Name) bool { return n == c.cfg.Name || c.peers.reachable[n] }

// tidy forgets the unreachable peers that nothing refers to.
func (c *Core) tidy() {
	if !c.work.tidy || c.join != nil {
		return
	}
	c.work.tidy = false
	w := &c.peers
	strangers := map[peer.Name]bool{}
	for _, n := range slices.Concat(sortedNames(w.nicks), sortedNames(w.met), sortedNames(c.gossip.stateSent)) {
		if !c.isReachable(n) && !c.isOwner(n) && c.ledger.accounts[n] == nil && (c.ring == nil || !c.ring.Removed(Member{n, 1})) {
			strangers[n] = true
		}
	}
	for _, list := range c.users {
		for _, u := range list {
			delete(strangers, u.peer)
		}
	}
	for _, e := range c.reservations {
		delete(strangers, e.Owner.Name)
	}
	for n := range strangers {
		if w.nicks[n] != "" {
			c.save(nickPrefix+n.String(), nil)
		}
		delete(w.nicks, n)
		delete(w.met, n)
		delete(c.ledger.complete, n)
		delete(c.gossip.stateSent, n)
	}
	if len(w.silent) > maxGeneses {
		clear(w.silent)
	}
}

// ownersOf returns the peers that own some of the segments, sorted.
func ownersOf(segs []Segment) []peer.Name {
	seen := map[peer.Name]bool{}
	for _, s := range segs {
		seen[s.Owner.Name] = true
	}
	return sortedNames(seen)
}

func sortedNames[V any](m map[peer.Name]V) []peer.Name {
	return slices.SortedFunc(maps.Keys(m), peer.Name.Compare)
}

// reachableOwners returns the owners that are reachable, this peer included, sorted.
func (c *Core) reachableOwners() []peer.Name {
	return slices.DeleteFunc(slices.Clone(c.owners), func(n peer.Name) bool { return !c.isReachable(n) })
}

// watchAbsence records when owners became unreachable.
func (c *Core) watchAbsence() {
	maps.DeleteFunc(c.peers.away, func(n peer.Name, _ time.Time) bool { return !c.isOwner(n) })
	maps.DeleteFunc(c.gossip.reclaimed, func(m Member, _ time.Time) bool { return !c.isOwner(m.Name) })
	for _, n := range c.owners {
		if _, known := c.peers.away[n]; !known && !c.isReachable(n) {
			c.peers.away[n] = c.now
		}
	}
}

// A disagreement keeps a peer from sharing the ring.
type disagreement struct {
	text       string // for users
	otherRange bool   // the peer allocates from another range
}

// foreign returns the number of reachable peers with another range. They never vote on this range.
func (w *peerTable) foreign() int {
	n := 0
	for _, f := range w.faults {
		if f.otherRange {
			n++
		}
	}
	return n
}

// withGenesis returns the reachable peers whose ring has the given genesis ID, which is 0 if they have no ring.
func (w *peerTable) withGenesis(id uint64) (out []peer.Name) {
	for n, o := range w.heard {
		if o.genesis == id {
			out = append(out, n)
		}
	}
	return out
}
