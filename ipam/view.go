package ipam

import (
	"fmt"
	"net/netip"
	"slices"
	"sort"
	"strings"

	"weave.example/weave/peer"
)

// View is an immutable snapshot of the allocator for status output.
type View struct {
	Status    string // one of Weave Net's status texts
	Range     netip.Prefix
	Paxos     *PaxosView // nil unless the first ring is being decided
	Segments  []SegmentView
	Owners    int // of Segments
	HasRing   bool
	Active    int    // addresses held here, those outside the range included
	LocalUsed int    // addresses held here in this peer's space
	Owned     uint64 // size of this peer's space
	Pending   []PendingView
	Conflicts []ConflictView
	Shared    []SharedView
	Revoked   []SharedView    // an ephemeral peer's addresses that others may have by now; the caller must free them
	Borrowers []BorrowerView  // sorted
	Faults    []string        // disagreements with other peers
	Removed   []string        // peers whose space has a successor
	Gone      map[Member]bool // the same
	Counters  Counters
}

// PaxosView shows the progress of the election of the first ring.
type PaxosView struct {
	Elector       bool
	Known, Quorum int
}

// SegmentView is a part of the ring and its owner.
type SegmentView struct {
	Start     netip.Addr
	Size      uint64
	Owner     peer.Name
	Nickname  string
	Reachable bool
	Version   uint32
}

// BorrowerView is a peer that has borrowed addresses.
type BorrowerView struct {
	Peer      peer.Name
	Nickname  string
	Count     int
	Reachable bool
}

// PendingView is a waiting request.
type PendingView struct {
	Claim   bool
	OwnerID string
	CIDR    netip.Prefix // invalid for Prime
	Reason  string
}

// ConflictView is a local holding in another peer's space.
type ConflictView struct {
	Holding
	Name   string // display name of the holder
	Owner  string
	Reason string // why the owner refuses the address; empty if not known yet
}

// SharedView is an address that is in use here and elsewhere.
type SharedView struct {
	Holding         // the local holding
	Name     string // display name of the local holder
	Other    string // the remote user and its peer
	Yields   bool   // the local holder must get another address
	Manual   bool   // Repair cannot change the address
	Presumed bool   // the other user is not known: the loan has lapsed while its judge is unreachable
	Text     string // a full description, with the remedy
}

func (c *Core) view() *View {
	v := &View{
		Range: c.cfg.Range, HasRing: c.ring != nil, Active: c.held.len(), LocalUsed: c.space.inUse, Owned: c.space.size,
		Counters: c.out.count, Owners: len(c.owners),
	}
	if c.ring != nil && c.out.table == nil {
		c.out.table = c.segmentViews()
	}
	v.Segments = c.out.table
	for _, r := range c.work.pending {
		if r.unheld {
			continue
		}
		p := PendingView{Claim: r.kind == kindClaim, OwnerID: r.hold.OwnerID, Reason: r.reason}
		if r.kind != kindPrime {
			p.CIDR = r.hold.CIDR
		}
		v.Pending = append(v.Pending, p)
	}
	for a, r := range c.work.conflicts {
		if r.collides() {
			continue
		}
		s := ConflictView{Holding: r.hold, Name: c.localUser(r.hold).title(), Reason: r.reason}
		if r.other != nil && strings.HasPrefix(r.reason, inUse) {
			s.Reason = inUse + r.other.asHolder()
		}
		if o, known := ownerAt(c.segs, toUint(a)); known {
			s.Owner = c.label(o.Owner.Name)
		}
		v.Conflicts = append(v.Conflicts, s)
	}
	slices.SortFunc(v.Conflicts, func(x, y ConflictView) int { return byAddress(x.Holding, y.Holding) })
	for _, s := range c.allShared() {
		v.Shared = append(v.Shared, c.sharedView(s))
	}
	if c.role() == roleEphemeral {
		for _, s := range c.disputed() {
			v.Revoked = append(v.Revoked, c.sharedView(s))
		}
	}
	for _, n := range sortedNames(c.ledger.accounts) {
		v.Borrowers = append(v.Borrowers, BorrowerView{n, c.peers.nicks[n], len(c.ledger.accounts[n].loans), c.isReachable(n)})
	}
	for n, f := range c.peers.faults {
		v.Faults = append(v.Faults, c.label(n)+": "+f.text)
	}
	slices.Sort(v.Faults)
	if c.ring != nil {
		v.Gone = make(map[Member]bool, len(c.ring.tombs))
		for gone := range c.ring.tombs {
			v.Gone[gone] = true
			v.Removed = append(v.Removed, fmt.Sprintf("%s (heir: %s)", c.label(gone.Name), c.label(c.ring.Successor(gone).Name)))
		}
		slices.Sort(v.Removed)
	}
	v.Status, v.Paxos = c.status()
	return v
}

func (c *Core) sharedView(s shared) SharedView {
	return SharedView{
		Holding: s.hold, Name: c.userLabel(c.localUser(s.hold)), Other: c.userLabel(s.other), Yields: s.yields.peer == c.cfg.Name, Text: c.describe(s),
		Manual: s.yields.fixed, Presumed: s.other == user{peer: s.other.peer} && c.revoked(s.hold),
	}
}

func (c *Core) segmentViews() []SegmentView {
	out := make([]SegmentView, len(c.segs))
	for i, s := range c.segs {
		out[i] = SegmentView{
			Start: toAddr(s.Start), Size: s.Size(), Owner: s.Owner.Name, Nickname: c.peers.nicks[s.Owner.Name],
			Reachable: c.isReachable(s.Owner.Name), Version: s.Version,
		}
	}
	return out
}

// status returns the allocator's state in Weave Net's words.
func (c *Core) status() (string, *PaxosView) {
	waits := len(c.work.pending) > 0
	if c.ring == nil {
		d := c.elections[Member{}]
		switch {
		case c.cfg.Init.Mode == InitObserver && waits:
			return "priming", &PaxosView{}
		case c.cfg.Init.Mode != InitObserver && d != nil && (waits || len(d.votes) > 0):
			return fmt.Sprintf("awaiting consensus (quorum: %d, known: %d)", c.quorum(), len(d.votes)),
				&PaxosView{Elector: true, Known: len(d.votes), Quorum: c.quorum()}
		}
		return "idle", nil
	}
	if slices.ContainsFunc(c.work.pending, func(r *request) bool { return r.kind == kindAllocate && !r.unheld }) {
		otherReachable := slices.ContainsFunc(c.segs, func(s Segment) bool { return c.peers.reachable[s.Owner.Name] })
		if !otherReachable && len(c.owners) > 1 && !c.cfg.Init.Provisional && c.role() != roleEphemeral {
			return "all IP ranges owned by unreachable peers - use 'rmpeer' if they are dead", nil
		}
		return "waiting for IP(s) to become available", nil
	}
	return "ready", nil
}

// Reasons returns what the pending requests of a holder wait for.
func (v *View) Reasons(ownerID string) []string {
	var out []string
	for _, p := range v.Pending {
		if p.OwnerID == ownerID && p.Reason != "" && !slices.Contains(out, p.Reason) {
			out = append(out, p.Reason)
		}
	}
	return out
}

// SegmentAt returns the part of the ring that contains an address.
func (v *View) SegmentAt(a netip.Addr) (s SegmentView, known bool) {
	i := sort.Search(len(v.Segments), func(i int) bool { return a.Less(v.Segments[i].Start) })
	if i == 0 || !v.Range.Contains(a) {
		return s, false
	}
	return v.Segments[i-1], true
}
