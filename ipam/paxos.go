package ipam

import (
	"cmp"
	"time"

	"weave.example/weave/peer"
)

// ballot identifies one Paxos round and its proposer. The zero value means no ballot.
type ballot struct {
	round uint32
	by    peer.Name
}

func (b ballot) compare(o ballot) int {
	return cmp.Or(cmp.Compare(b.round, o.round), b.by.Compare(o.by))
}

// maxRound limits round numbers so that incrementing one cannot overflow.
const maxRound = 1 << 30

// vote is one peer's acceptor state. The peer ignores ballots below promise, and accepted value in the ballot accepted.
type vote struct {
	promise, accepted ballot
	value             []Member
}

// election is an instance of single-decree Paxos (Lamport, "Paxos Made Simple", 2001). The votes are its only messages: each peer
// broadcasts its vote when it changes, and derives promises, proposals and decisions from the votes it knows. A vote only grows, so lost,
// duplicated and reordered messages are harmless.
//
//	             start own ballot                 promised by a quorum
//	idle ───────► promise == own ballot ──────────► accepted == own ballot
//	  ▲                │ a higher ballot                  │ accepted by a quorum
//	  └────────────────┴───────────────────               ▼
//	                                                   decided
type election struct {
	votes    map[peer.Name]vote
	own      ballot    // this peer's ballot, if it proposes
	retry    time.Time // time of the next attempt; zero if none is due
	wants    bool      // this peer needs the decision
	required map[peer.Name]bool
	passing  map[peer.Name]bool // those of required that count only while they are reachable
	reclaim  bool               // started by --reclaim-after, not by a user
	requests []ReqID            // Remove requests that wait for the decision
	until    time.Time          // when the attempt times out
}

func newElection() *election { return &election{votes: map[peer.Name]vote{}} }

// joinVote merges a vote of peer n, older or newer than the known one, and reports whether anything changed.
func (d *election) joinVote(n peer.Name, o vote) (changed bool) {
	v := d.votes[n]
	if o.promise.compare(v.promise) > 0 {
		v.promise, changed = o.promise, true
	}
	if o.accepted.compare(v.accepted) > 0 {
		v.accepted, v.value, changed = o.accepted, o.value, true
	}
	if changed {
		d.votes[n] = v
	}
	return changed
}

// propose starts a ballot for self that is higher than all known ballots.
func (d *election) propose(self peer.Name) {
	round := uint32(0)
	for _, v := range d.votes {
		round = max(round, v.promise.round, v.accepted.round)
	}
	d.own = ballot{min(round, maxRound-1) + 1, self}
	v := d.votes[self]
	v.promise = d.own
	d.votes[self] = v
}

// vote updates the vote of self: it promises the highest known ballot and accepts the highest proposal that the promise allows. It reports
// whether the vote changed.
func (d *election) vote(self peer.Name) bool {
	mine := d.votes[self]
	next := mine
	next.promise = d.top()
	for _, v := range d.votes {
		if v.accepted.compare(next.promise) >= 0 && v.accepted.compare(next.accepted) > 0 {
			next.accepted, next.value, next.promise = v.accepted, v.value, v.accepted
		}
	}
	if next.promise == mine.promise && next.accepted == mine.accepted {
		return false
	}
	d.votes[self] = next
	return true
}

// advance proposes a value once a quorum has promised the own ballot. The value is that of the highest ballot accepted in the quorum, or
// else ours(). It reports whether the vote of self changed.
func (d *election) advance(self peer.Name, quorum func(func(peer.Name) bool) bool, ours func() []Member) bool {
	mine := d.votes[self]
	if d.own == (ballot{}) || mine.promise != d.own || mine.accepted == d.own {
		return false
	}
	promised := func(n peer.Name) bool { return d.votes[n].promise == d.own }
	if !quorum(promised) {
		return false
	}
	var best vote
	for n, v := range d.votes {
		if promised(n) && v.accepted.compare(best.accepted) > 0 {
			best = v
		}
	}
	mine.value = best.value
	if best.accepted == (ballot{}) {
		mine.value = ours()
	}
	mine.accepted = d.own
	d.votes[self] = mine
	return true
}

// decided returns the value that a quorum has accepted in one ballot.
func (d *election) decided(quorum func(func(peer.Name) bool) bool) ([]Member, bool) {
	for _, v := range d.votes {
		if v.accepted == (ballot{}) {
			continue
		}
		if quorum(func(n peer.Name) bool { return d.votes[n].accepted == v.accepted }) {
			return v.value, true
		}
	}
	return nil, false
}

// wire encodes the vote of peer n in the election about gone.
func (d *election) wire(gone Member, n peer.Name) *WireVote {
	v := d.votes[n]
	w := &WireVote{
		Voter: n[:], PromiseRound: v.promise.round, PromiseBy: v.promise.by[:],
		AcceptedRound: v.accepted.round, AcceptedBy: v.accepted.by[:], Reclaim: d.reclaim,
	}
	if !gone.IsZero() {
		w.Gone, w.GoneIncarnation = gone.Name[:], gone.Incarnation
	}
	for _, m := range v.value {
		w.Names = append(w.Names, m.Name[:])
		w.Incarnations = append(w.Incarnations, m.Incarnation)
	}
	return w
}

// parse decodes a vote. gone identifies the election.
func (w *WireVote) parse() (gone Member, voter peer.Name, v vote, err error) {
	if len(w.GetGone()) > 0 {
		if gone.Name, err = nameOf(w.GetGone()); err != nil {
			return
		}
		if gone.Incarnation = w.GetGoneIncarnation(); !validMember(gone) {
			return gone, voter, v, errMessage
		}
	}
	if voter, err = nameOf(w.GetVoter()); err != nil {
		return
	}
	if v.promise, err = parseBallot(w.GetPromiseRound(), w.GetPromiseBy()); err != nil {
		return
	}
	if v.accepted, err = parseBallot(w.GetAcceptedRound(), w.GetAcceptedBy()); err != nil {
		return
	}
	if len(w.GetNames()) != len(w.GetIncarnations()) || (v.accepted != ballot{}) != (len(w.GetNames()) > 0) || v.promise.compare(v.accepted) < 0 {
		return gone, voter, v, errMessage
	}
	for i, b := range w.GetNames() {
		n, err := nameOf(b)
		m := Member{n, w.GetIncarnations()[i]}
		if err != nil || !validMember(m) {
			return gone, voter, v, errMessage
		}
		v.value = append(v.value, m)
	}
	return gone, voter, v, nil
}

func parseBallot(round uint32, by []byte) (ballot, error) {
	if round == 0 {
		return ballot{}, nil
	}
	n, err := nameOf(by)
	if err != nil || round > maxRound {
		return ballot{}, errMessage
	}
	return ballot{round, n}, nil
}
