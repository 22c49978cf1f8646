package ipam

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer"
)

// noteSightings records when each owner and each possible deputy was last reachable, in milliseconds since 1970. It is called before one
// departs, when one is new, and before loans end. It saves only while ephemeral peers have loans.
func (c *Core) noteSightings() {
	leased := slices.DeleteFunc(slices.Collect(maps.Values(c.ledger.accounts)), func(a *account) bool { return a.timeout == 0 })
	all := map[peer.Name]int64{}
	for n, seen := range c.ledger.sightings {
		if slices.ContainsFunc(leased, func(a *account) bool { return c.mayExtend(n, a) }) {
			all[n] = seen
		}
	}
	for _, n := range c.owners {
		all[n] = c.ledger.sightings[n]
	}
	for n := range c.peers.reachable {
		if c.isOwner(n) || c.lends(n) && len(leased) > 0 {
			all[n] = c.now.UnixMilli()
		}
	}
	c.ledger.sightings = all
	if len(leased) == 0 {
		return
	}
	saved := &SavedSightings{At: map[string]int64{}}
	for n, seen := range all {
		saved.At[n.String()] = seen
	}
	c.save(keySightings, marshal(saved))
}

// noteDeputies makes sure that a restart forgets no peer that may extend a lease.
func (c *Core) noteDeputies() {
	for n := range c.peers.reachable {
		if c.lends(n) && c.ledger.sightings[n] == 0 {
			c.noteSightings()
			return
		}
	}
}

// mayExtend reports whether the peer n may be extending an account's leases behind a split. It cannot if the borrower stayed a timeout longer
// than it did (see extendLease), so a dead peer blocks a bounded number of addresses.
func (c *Core) mayExtend(n peer.Name, a *account) bool {
	seen := max(c.ledger.sightings[n], c.ledger.began) // a crash loses the latest sightings
	return !c.isReachable(n) && !c.peers.gone[n] && c.roleOf(n) != roleEphemeral && a.listed <= seen+a.timeout.Milliseconds()
}

// mayBeExtended reports whether mayExtend holds for any peer.
func (c *Core) mayBeExtended(a *account) bool {
	extends := func(n peer.Name) bool { return c.mayExtend(n, a) }
	return a.timeout > 0 && (slices.ContainsFunc(c.owners, extends) || slices.ContainsFunc(sortedNames(c.ledger.sightings), extends))
}

func (s *Saved) restoreSightings(value []byte) error {
	saved := &SavedSightings{}
	if err := proto.Unmarshal(value, saved); err != nil {
		return err
	}
	s.sightings = map[peer.Name]int64{}
	for name, at := range saved.GetAt() {
		if n, err := peer.ParseName(name); err == nil {
			s.sightings[n] = at
		}
	}
	return nil
}
