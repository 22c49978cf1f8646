package paths

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/node/datapath"
	"weave.example/weave/peer"
	"weave.example/weave/peer/session"
	"weave.example/weave/peer/wire"
	"weave.example/weave/stack"
)

const (
	// EngagedFor is how long a session with a distant peer of a sparse network is
	// kept up after the last frame that we sent it.
	EngagedFor = time.Minute
	// trafficFor is how long after a frame its path counts as carrying traffic.
	trafficFor = 2 * time.Second
	// Frames that wait for a session: how many of one peer, and how long.
	maxWaiting = 16
	waitingFor = 3 * time.Second
	// askCandidates is how seldom the mesh is asked where a distant peer may be.
	askCandidates = 5 * time.Second
)

// peerState is what the session loop remembers of a peer.
type peerState struct {
	*datapath.Remote
	desired  neighbour // as the mesh described it last
	news     bool      // the mesh is to be told of the link anew
	reported linkReport
	busy     bool      // engaged, when last looked at
	yield    time.Time // no initiation of ours before
	forgot   bool      // it has just started, and has none of our keys
	added    time.Time
	gone     time.Time // the mesh no longer has the peer; zero while it has

	paths    peer.Paths
	probes   []probe // in the order they were asked
	seq      uint32
	answered time.Time // when probes was swept

	reportKey *[32]byte // see fastdp.key; nil until it is needed

	frames    uint64            // of remote.sent and passed, when last looked at
	trafficAt time.Time         // when that had grown
	asked     time.Time         // when candidates of a distant one were
	waiting   []datapath.Staged // packets for which there is no session yet
	waitingAt time.Time
}

// at is where raw messages for the peer go to go a certain way.
func (p *peerState) at(w peer.Candidate) netip.AddrPort {
	switch w.Kind {
	case peer.CandidateRelay:
		return datapath.RelayOrigin(p.Name)
	case peer.CandidateStream:
		return datapath.StreamOrigin(p.desired.conn)
	}
	return w.Addr
}

// scope returns the Scope of the mesh's latest view.
func (l *SessionLoop) scope() peer.Scope {
	if w := l.Wanted.Load(); w != nil && w.view != nil {
		return w.view.Scope
	}
	return peer.Scope{}
}

// engaged reports whether a session with a peer is to be kept up.
func (l *SessionLoop) engaged(p *peerState, now time.Time) bool {
	return !p.desired.distant || now.Sub(p.trafficAt) < l.Idle
}

// sync makes the peers those that the mesh has.
func (l *SessionLoop) sync(ctx context.Context, now time.Time) {
	w, list := l.Wanted.Load(), l.secrets.Load()
	changed := l.Book.secrets != list
	l.Book.secrets = list
	seen := make(map[session.PublicKey]bool, len(w.peers))
	for _, wanted := range w.peers {
		n := *wanted
		seen[n.key] = true
		p := l.Book.peers[n.key]
		switch {
		case p == nil:
			if p = l.add(n, now); p == nil {
				continue
			}
		case p.desired.clear != n.clear:
			l.remove(p, now) // keys in use must not outlive the change
			if p = l.add(n, now); p == nil {
				continue
			}
		case p.desired.uid != n.uid:
			l.restarted(p, n, now)
		case changed || p.desired.aes != n.aes || !slices.Equal(p.desired.secrets, n.secrets):
			l.admit(n, now)
		}
		if n.distant && n.candidates == nil {
			n.candidates = p.desired.candidates // asked for before
		}
		if p.news = p.desired.uid != n.uid || p.desired.conn != n.conn; p.news {
			p.reported = linkReport{} // the next answer tells, if there is no link now
		}
		p.gone, p.desired = time.Time{}, n
		p.Takes.Store(uint32(n.mtu))
		p.Light.Store(n.light)
		l.joinSegments(p, n.segments)
	}
	for key, p := range l.Book.peers {
		if !seen[key] && p.gone.IsZero() {
			p.gone, p.desired.conn = now, 0
		}
		// The messages of a cloned host would be mistaken for the original's.
		if w.view != nil && (slices.Contains(w.view.Expelled, key) || w.view.CloneOf != "") {
			l.remove(p, now)
		}
	}
	l.route(w)
	if l.Fast != nil {
		l.Fast.spread(l, w.sparse)
	}
	l.publish()
	roused := l.roused.Swap(false)
	for _, p := range l.Book.peers {
		if roused {
			p.paths.Again()
		}
		if l.engaged(p, now) {
			l.offerCandidates(p, now)
			if p.forgot {
				l.step(now, session.Want{Key: p.Key}, netip.AddrPort{})
			}
			l.initiate(p, now)
		}
		p.forgot = false
		l.apply(p)
		if p.news && p.Link.Load() != nil {
			l.announce(ctx, p)
		}
		p.news = false
	}
	l.tickNow = true
}

// route follows the mesh's routes and connections.
func (l *SessionLoop) route(w *desired) {
	b := &l.Book
	b.sparse, b.linked, b.reserve = w.sparse, nil, reserveOf(w.view)
	for _, p := range b.peers {
		hop := b.names[p.desired.via]
		if !p.gone.IsZero() || hop != nil && !b.peers[hop.Key].gone.IsZero() {
			hop = nil
		}
		if p.Hop.Load() != hop {
			p.Hop.Store(hop)
			p.paths.Again()
		}
		if p.desired.conn != 0 {
			b.linked = append(b.linked, p.Remote)
		}
	}
}

// offerCandidates tells a peer's Paths which candidates there may be.
func (l *SessionLoop) offerCandidates(p *peerState, now time.Time) {
	if w := l.Wanted.Load(); p.desired.distant && w.view != nil && now.Sub(p.asked) >= askCandidates {
		p.asked = now
		p.desired.candidates = w.view.Candidates(p.Name)
	}
	candidates := make([]peer.Candidate, 0, len(p.desired.candidates)+2)
	for _, a := range p.desired.candidates {
		if !datapath.MadeUp(a) {
			candidates = append(candidates, peer.Candidate{Kind: peer.CandidateDirect, Addr: a})
		}
	}
	if hop := p.Hop.Load(); hop != nil && hop != p.Remote && !p.desired.clear { // a relay must not read what it passes on
		candidates = append(candidates, peer.Candidate{Kind: peer.CandidateRelay})
	}
	if p.desired.conn != 0 {
		candidates = append(candidates, peer.Candidate{Kind: peer.CandidateStream})
	}
	p.paths.Offer(candidates)
}

// restarted deals with a peer that has forgotten our keys: there is to be a
// handshake, once it is known where to. Its own first one may have come before
// the news of its restart; what that yielded stays, and one more does no harm.
func (l *SessionLoop) restarted(p *peerState, n neighbour, now time.Time) {
	p.yield = time.Time{}
	p.paths = peer.Paths{}
	p.forgot = true
	l.admit(n, now) // it may have another processor now
}

// admit tells the machine of a peer, or of what changed about it.
func (l *SessionLoop) admit(n neighbour, now time.Time) {
	l.step(now, session.AddPeer{Key: n.key, PSK: l.psk(n), Suite: cipherWith(&n), Clear: n.clear}, netip.AddrPort{})
}

// psk is what the handshakes with a peer are made with. With no password in common
// they must fail: ours stands for any that it does not have.
func (l *SessionLoop) psk(n neighbour) [32]byte {
	list := *l.secrets.Load()
	psk, ok := peer.CommonSecret(list, n.secrets)
	if !ok && len(list) > 0 {
		return list[0].PSK
	}
	return psk
}

func (l *SessionLoop) add(n neighbour, now time.Time) *peerState {
	l.admit(n, now)
	keys := l.Machine.Keys(n.key)
	if keys == nil {
		l.Log.Warn("peer's key is of no use", "peer", n.name)
		return nil
	}
	r := &datapath.Remote{Name: n.name, Key: n.key, Port: l.freePort(), Keys: keys}
	p := &peerState{Remote: r, added: now}
	returning := l.Returning && now.Sub(l.DP.Started) < returningFor
	if !n.distant && !returning && slices.Compare(l.Self[:], n.key[:]) > 0 {
		p.yield = now.Add(yieldInitiation)
	}
	l.Book.peers[n.key], l.Book.ports[r.Port], l.Book.names[n.name] = p, p, r
	l.DP.Switch.AddPort(r.Port, stack.Remote)
	l.fastAdd(p)
	return p
}

func (l *SessionLoop) remove(p *peerState, now time.Time) {
	l.fastRemove(p, now)
	l.step(now, session.RemovePeer{Key: p.Key}, netip.AddrPort{})
	b := &l.Book
	delete(b.peers, p.Key)
	delete(b.ports, p.Port)
	if b.names[p.Name] == p.Remote {
		delete(b.names, p.Name)
	}
	maps.DeleteFunc(b.keys, func(_ uint32, e datapath.KeyEntry) bool { return e.From == p.Remote })
	for _, q := range b.peers {
		q.Hop.CompareAndSwap(p.Remote, nil)
	}
	b.linked = slices.DeleteFunc(b.linked, func(r *datapath.Remote) bool { return r == p.Remote })
	l.DP.Switch.RemovePort(p.Port)
	l.DP.Segments.RemovePeer(p.Port)
	l.publish()
}

// joinSegments makes a peer a port of all segments if it knows them.
func (l *SessionLoop) joinSegments(p *peerState, known bool) {
	if p.Segments.Swap(known) == known {
		return
	}
	on := false
	if f := l.Fast; f.active() {
		f.queue.settle() // moves that are under way look at what is new now
		if on, _ = f.state(p.Name); on {
			f.warn(f.share(p, f.Core.At(p.Name), true))
		}
		on = on && !f.sparse
	}
	if known {
		l.DP.Segments.AddPeer(p.Port, on)
	} else {
		l.DP.Segments.RemovePeer(p.Port)
	}
}

// freePort hands out ports in turn, so that a number returns late.
func (l *SessionLoop) freePort() stack.Port {
	b := &l.Book
	for {
		b.nextPort++
		if b.nextPort < datapath.FirstRemotePort {
			b.nextPort = datapath.FirstRemotePort
		}
		if b.ports[b.nextPort] == nil {
			return b.nextPort
		}
	}
}

// stage keeps a packet until there is a session, and asks for one.
func (l *SessionLoop) stage(p *peerState, packet datapath.Staged, now time.Time) {
	if p == nil || len(p.waiting) >= maxWaiting {
		l.DP.Counters.Add(datapath.DropStaged, 1)
		return
	}
	if len(p.waiting) == 0 {
		p.waitingAt = now
	}
	p.waiting = append(p.waiting, packet)
	if p.desired.distant {
		p.trafficAt, p.yield = now, time.Time{}
		l.offerCandidates(p, now)
	}
	l.initiate(p, now)
	l.unstage(p, now)
}

// unstage sends what waits once it can be sent, and lets go what waited too
// long.
func (l *SessionLoop) unstage(p *peerState, now time.Time) {
	if len(p.waiting) == 0 {
		return
	}
	switch {
	case p.Keys.Sending() != nil && p.Path.Load() != nil:
		for _, s := range p.waiting {
			buf := append(make([]byte, wire.Headroom, wire.Headroom+len(s.Packet)), s.Packet...)
			if wire.IsSuper(s.Packet) || !l.Out.Frame(p.Remote, s.Segment, s.Packet) {
				l.Out.Cut(p.Remote, s.Segment, buf)
			}
		}
	case now.Sub(p.waitingAt) < waitingFor:
		return
	default:
		l.DP.Counters.Add(datapath.DropStaged, uint64(len(p.waiting)))
	}
	p.waiting = nil
}

// cipherWith is the suite that data to a peer is sealed with.
func cipherWith(n *neighbour) session.Suite {
	switch {
	case n.clear:
		return session.SuiteClear
	case n.aes:
		return session.SuiteAESGCM
	}
	return session.SuiteWireGuard
}

// reserveOf is what a view asks for.
func reserveOf(v *peer.View) *datapath.Reserve {
	if v == nil || !v.Reserved {
		return nil
	}
	r := &datapath.Reserve{}
	for _, n := range v.Neighbours {
		r.Told = append(r.Told, n.Remote.Addr())
	}
	return r
}
