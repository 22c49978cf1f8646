package ipam

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer"
)

// noteSightings records when each owner was last reachable, in milliseconds since 1970. A deputy thus knows that a lender ran long enough
// to end a loan. It is called before an owner departs and before loans end, and saves only while ephemeral peers have loans.
func (c *Core) noteSightings() {
	all := map[peer.Name]int64{}
	saved := &SavedSightings{At: map[string]int64{}}
	for _, n := range c.owners {
		all[n] = c.ledger.sightings[n]
		if c.peers.reachable[n] {
			all[n] = c.now.UnixMilli()
		}
		saved.At[n.String()] = all[n]
	}
	c.ledger.sightings = all
	if slices.ContainsFunc(slices.Collect(maps.Values(c.ledger.accounts)), func(a *account) bool { return a.timeout > 0 }) {
		c.save(keySightings, marshal(saved))
	}
}

// lacksWitness reports whether an absent borrower vanished along with a voter, and no peer with a ledger is reachable. The voter may be
// extending the leases, and only this peer could tell that the loans have ended. Borrowers that stayed a timeout longer do not count, so
// that a dead voter blocks a bounded number of addresses.
func (c *Core) lacksWitness(a *account) bool {
	together := func(n peer.Name) bool {
		return !c.isReachable(n) && a.listed <= c.ledger.sightings[n]+a.timeout.Milliseconds()
	}
	return slices.ContainsFunc(c.voters(), together) && !slices.ContainsFunc(sortedNames(c.peers.reachable), c.lends)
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
