package cluster

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
)

// meetingTime is how long connections with a peer that has just appeared count as first ones.
const meetingTime = 5 * time.Second

// A Gate keeps an ephemeral host apart from the hosts that may have forgotten it, until its addresses are confirmed.
//
// While the gate is closed, the host's record has peer.CapReturning. Its view then gains no peer, and no other view gains it. Sessions,
// kernel paths and gossip begin only with the peers of the view. The allocator alone reads Mesh.Whole.
//
// Closing ends nothing: the peers that are in a view stay there, and paths outlast a short absence as usual. The gate can therefore close
// at every suspicion, and need not know how long the host was away. A suspended machine cannot know that.
//
// Hosts that reach no lasting host have nobody to ask, and see each other.
type Gate struct {
	loop    *Mesh
	borrows func() bool   // nil on a lasting host, whose gate never closes
	doubts  chan struct{} // capacity 1
	round   atomic.Uint64 // counts the suspicions
	whole   atomic.Pointer[peer.View]

	// These fields belong to the loop.
	closed    bool
	announced bool                 // the record has peer.CapReturning
	compared  bool                 // the next view has come through the Door
	met       map[[32]byte]meeting // by X25519 key
}

// A meeting is what a Gate knows about a reachable peer.
type meeting struct {
	since   time.Time
	lasting bool
}

// UseGate makes the gate close whenever this host may have been forgotten. It must be called before Run. borrows reports whether the host
// has addresses, and must not block.
func (l *Mesh) UseGate(borrows func() bool) *Gate {
	g := &l.gate
	g.loop = l
	g.borrows = borrows
	g.doubts = make(chan struct{}, 1)
	g.suspect()
	g.announce()
	return g
}

// Whole returns the view with the peers that wait at a Gate. It is safe for concurrent use.
func (l *Mesh) Whole() *peer.View { return cmp.Or(l.gate.whole.Load(), l.View.Load()) }

// Doubts is signalled when the host's addresses must be confirmed.
func (g *Gate) Doubts() <-chan struct{} { return g.doubts }

// Round returns the argument for Open. It must be read before the addresses are confirmed.
func (g *Gate) Round() uint64 { return g.round.Load() }

// Open opens the gate, unless a new suspicion has ended the round.
func (g *Gate) Open(ctx context.Context, round uint64) error {
	return g.loop.Apply(ctx, confirmed{round: round})
}

// confirmed is the input of Open.
type confirmed struct {
	peer.Input
	round uint64
}

// Stranded reports whether this host reaches no lasting host.
func (g *Gate) Stranded() bool { return !slices.ContainsFunc(reachable(g.whole.Load()), isLasting) }

// Settled reports whether the host knows all hosts that its peers are connected to. Until then it may miss a judge that is reachable.
func (g *Gate) Settled() bool {
	v := g.whole.Load()
	for _, p := range reachable(v) {
		if v.Peer(p.Name) == nil || linksTo(p, func(n peer.Name) bool { return v.Peer(n) == nil }) {
			return false
		}
	}
	return true
}

func isLasting(p *peer.PeerView) bool { return p.Ephemeral == 0 && !p.Newcomer() }

// reachable returns the peers of a view, and the newer records of its neighbours. A peer may occur twice.
func reachable(v *peer.View) []*peer.PeerView {
	all := slices.Clip(v.Peers)
	for _, n := range v.Neighbours {
		if v.Peer(n.Name) != n.PeerView {
			all = append(all, n.PeerView)
		}
	}
	return all
}

// linksTo reports whether a peer is connected to one that matches.
func linksTo(p *peer.PeerView, match func(peer.Name) bool) bool {
	for i := range p.Connections.Len() {
		if match(p.Connections.Peer(i)) {
			return true
		}
	}
	return false
}

// suspect closes the gate and begins a round.
func (g *Gate) suspect() {
	if g.loop.door == nil && !g.compared && (g.closed || g.borrows()) {
		g.closed = true
		g.round.Add(1)
	}
}

// announce brings the record up to date, and signals Doubts if the gate is closed.
func (g *Gate) announce() {
	if g.closed != g.announced {
		g.announced = g.closed
		g.loop.Step(peer.Returning{Is: g.closed})
	}
	if g.closed {
		queue.Wake(g.doubts)
	}
}

// admit returns the input for the mesh.
func (g *Gate) admit(in peer.Input) peer.Input {
	if g.borrows == nil {
		return in
	}
	switch in := in.(type) {
	case peer.Entered:
		g.compared = g.loop.door != nil
	case peer.ConnUp:
		// After a suspension the view still has the hosts that have forgotten this one, so the Hello must tell them.
		m, known := g.met[in.Static]
		if !known && in.Dialled != "" || known && (m.lasting || time.Since(m.since) > meetingTime) {
			g.suspect()
			g.announce()
		}
	case confirmed:
		if in.round == g.Round() && !g.Stranded() {
			g.closed = false
		}
		g.announce()
		return peer.Tick{}
	}
	return in
}

// review closes the gate if a view has no lasting host, or a new peer that may lead to a judge.
func (g *Gate) review(v *peer.View) {
	absent := func(n peer.Name) bool {
		return slices.ContainsFunc(v.Absent, func(c peer.Contact) bool { return c.Name == n && c.Ephemeral == 0 })
	}
	leadsToJudge := func(p *peer.PeerView) bool {
		_, known := g.met[p.X25519]
		return !known && (isLasting(p) || linksTo(p, absent))
	}
	all := reachable(v)
	if g.Stranded() || slices.ContainsFunc(all, leadsToJudge) {
		g.suspect()
	}
	g.compared = false
	met := make(map[[32]byte]meeting, len(all))
	for _, p := range all {
		met[p.X25519] = meeting{since: cmp.Or(g.met[p.X25519].since, time.Now()), lasting: isLasting(p)}
	}
	g.met = met
}

// filter returns a view without the peers that must wait. last is the view that it returned before, or nil.
func (g *Gate) filter(v, last *peer.View) *peer.View {
	g.whole.Store(v)
	if g.borrows != nil {
		g.review(v)
	}
	waiting := map[peer.Name]bool{}
	for _, p := range reachable(v) {
		if (g.closed || p.Returning()) && p.Name != v.Self.Name && !shows(last, p.Name) {
			waiting[p.Name] = true
		}
	}
	if len(waiting) == 0 || v.Self.Ephemeral > 0 && g.Stranded() && g.Settled() {
		return v
	}
	part := *v
	part.Peers = slices.DeleteFunc(slices.Clone(v.Peers), func(p *peer.PeerView) bool { return waiting[p.Name] })
	part.Neighbours = slices.DeleteFunc(slices.Clone(v.Neighbours), func(n peer.Neighbour) bool { return waiting[n.Name] })
	return &part
}

// shows reports whether a view, which may be nil, has a peer.
func shows(v *peer.View, name peer.Name) bool {
	return v != nil && (v.Peer(name) != nil || slices.ContainsFunc(v.Neighbours, func(n peer.Neighbour) bool { return n.Name == name }))
}
