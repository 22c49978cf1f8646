package dns

import (
	"maps"
	"slices"
	"time"

	"weave.example/weave/peer"
	"weave.example/weave/peer/gossip"
)

// Away is the Record.Health of an entry that is kept from before its origin left or restarted, or whose origin is Silent. Its holder may be dead.
const Away = "away"

const (
	// Grace is how long the entries of a peer stay after it has left. It covers a restart of several seconds and the back-off of the
	// peers that dial it again. A longer one would only make clients of a dead host wait for time-outs.
	Grace = 20 * time.Second
	// lateListing is how long they stay once the peer is back and has listed its records without them. A name that the peer
	// restores only after its first listing thus has no gap.
	lateListing = 3 * time.Second
)

// absence holds the entries of one origin that are away. They are in the index, but not in the log.
type absence struct {
	kept  map[key]Owned
	until time.Time
	back  bool // the origin has listed its records again
}

// keep marks an entry as away that the log has dropped with its origin. It returns false if the entry must go at once.
func (c *Core) keep(now time.Time, ch gossip.Change[key, *Record]) bool {
	if _, dismissed := c.dismissed[ch.Origin]; dismissed {
		return false
	}
	a := c.absences[ch.Origin]
	if a == nil {
		a = &absence{kept: map[key]Owned{}}
		c.absences[ch.Origin] = a
	}
	if len(a.kept) >= MaxEntries {
		return false
	}
	r := *ch.Value
	r.Health = Away
	o := Owned{ch.Origin, &Entry{Record: &r}}
	a.kept[ch.Key], a.until, a.back = o, now.Add(Grace), false
	c.index.add(o)
	return true
}

// asHeard returns a record as the index has it: away if its origin is silent.
func (c *Core) asHeard(origin peer.Name, r *Record) *Record {
	if !slices.Contains(c.silent, origin) {
		return r
	}
	away := *r
	away.Health = Away
	return &away
}

// silence replaces the silent peers, and updates the entries of those that have changed.
func (c *Core) silence(peers []peer.Name) {
	changed := map[peer.Name]map[key]*Record{}
	for _, n := range slices.Concat(peers, c.silent) {
		if slices.Contains(peers, n) != slices.Contains(c.silent, n) {
			changed[n] = maps.Collect(c.log.Entries(n))
		}
	}
	c.silent = peers
	for _, o := range c.index.Entries() {
		if records := changed[o.Origin]; records != nil && !o.Dead && records[o.key()] != nil {
			c.index.add(Owned{o.Origin, &Entry{Record: c.asHeard(o.Origin, records[o.key()]), Version: o.Version}})
		}
	}
}

// meet records the reachable peers. A dismissal ends with the connection that it was meant for.
func (c *Core) meet(peers map[peer.Name]uint64) {
	c.peers = peers
	maps.DeleteFunc(c.dismissed, func(n peer.Name, was uint64) bool {
		incarnation, there := peers[n]
		return !there || incarnation != was
	})
}

// outlasts reports whether an absence goes on beyond its time, because the peer's containers are reachable without its daemon.
func (c *Core) outlasts(n peer.Name, a *absence) bool { return !a.back && c.carried[n] }

// expire drops the entries whose time is up.
func (c *Core) expire(now time.Time) {
	for n, a := range c.absences {
		if !a.back && c.log.Listed(n) {
			a.back, a.until = true, now.Add(lateListing)
		}
		if len(a.kept) == 0 || !now.Before(a.until) && !c.outlasts(n, a) {
			c.dropAway(n)
		}
	}
}

// dismiss drops a peer's entries that are away, and denies the others their grace.
func (c *Core) dismiss(n peer.Name) {
	c.dropAway(n)
	if incarnation, there := c.peers[n]; there {
		c.dismissed[n] = incarnation
	}
}

func (c *Core) dropAway(n peer.Name) {
	if a := c.absences[n]; a != nil {
		for _, o := range a.kept {
			c.index.remove(o)
		}
		delete(c.absences, n)
	}
}
