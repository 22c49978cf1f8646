package dataplane

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/peer"
	"weave.example/weave/peer/session"
	"weave.example/weave/peer/wire"
	"weave.example/weave/stack"
)

const (
	// EngagedFor is how long the session with a distant peer in a sparse network is kept after the last frame to it. Its kernel path
	// lasts as long after the last frame in either direction.
	EngagedFor = time.Minute
	// trafficFor is how long after a frame its path counts as carrying traffic.
	trafficFor = 2 * time.Second
	// maxWaiting and waitingFor limit the frames of one peer that wait for a session.
	maxWaiting = 16
	waitingFor = 3 * time.Second
	// askCandidates is the minimum interval between two requests to the mesh for a distant peer's addresses.
	askCandidates = 5 * time.Second
)

// peerState is the session loop's state for one peer.
type peerState struct {
	*datapath.Remote
	desired  neighbour // the mesh's latest description
	news     bool      // it has another control connection or incarnation
	reported linkReport
	engaged  bool      // result of SessionLoop.engaged at the last tick
	yield    time.Time // this host starts no handshake before this time
	rekey    bool      // a handshake is due even if there is a key; see renew
	rerouted bool      // the mesh has a new route to it through a relay
	added    time.Time // when the search for its paths began
	found    time.Time // when a direct path first answered in that search
	gone     time.Time // when the mesh lost the peer; zero while it has it

	inSegments bool // its port is in the switches of the segments

	paths     peer.Paths
	link      fastLink
	probes    []probe // in the order sent
	seq       uint32
	answered  time.Time // when probes was last swept
	roundTrip time.Time // when the latest heartbeat that the peer has answered was sent

	handshakes sentHandshakes
	trial      keyTrial
	reportKey  *[32]byte // cache of Fastdp.key

	frames    uint64            // frames sent and relayed up to the last tick
	trafficAt time.Time         // when frames last grew
	asked     time.Time         // when a distant peer's candidates were last requested
	waiting   []datapath.Staged // packets that wait for a session
	waitingAt time.Time
}

// at returns the address to which raw messages are sent to use a candidate path.
func (p *peerState) at(w peer.Candidate) netip.AddrPort {
	switch w.Kind {
	case peer.CandidateRelay:
		return datapath.RelayOrigin(p.Name)
	case peer.CandidateStream:
		return datapath.StreamOrigin(p.desired.conn)
	}
	return w.Addr
}

// leaks reports whether a candidate would take clear text out of the trusted subnets, as any relay may. The peer's Paths must not learn of it.
func (l *SessionLoop) leaks(p *peerState, w peer.Candidate) bool {
	if !p.desired.clear || w.Kind == peer.CandidateStream { // the control connection is encrypted
		return false
	}
	return w.Kind == peer.CandidateRelay || !l.Fast.clearAt(w.Addr.Addr().Unmap(), true)
}

// trusted reports whether a candidate is in a trusted subnet of a host that has a password.
func (l *SessionLoop) trusted(w peer.Candidate) bool {
	return w.Kind == peer.CandidateDirect && l.Fast.clearAt(w.Addr.Addr().Unmap(), true) && l.Sealed()
}

// scope returns the Scope of the mesh's latest view.
func (l *SessionLoop) scope() peer.Scope {
	if w := l.Desired.Load(); w != nil && w.view != nil {
		return w.view.Scope
	}
	return peer.Scope{}
}

// engaged reports whether the session with a peer should be kept alive.
func (l *SessionLoop) engaged(p *peerState, now time.Time) bool {
	return !p.desired.distant || now.Sub(p.trafficAt) < l.Idle || l.Fast.active() && l.Fast.Core.Wants(p.Name)
}

// sync brings the peers in line with the desired state.
func (l *SessionLoop) sync(ctx context.Context, now time.Time) {
	w, list := l.Desired.Load(), l.secrets.Load()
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
		case p.desired.uid != n.uid || p.desired.clear != n.clear:
			l.renew(p, n, now)
		case changed || p.desired.aes != n.aes || !slices.Equal(p.desired.secrets, n.secrets):
			l.admit(n, now)
		}
		if n.distant && n.candidates == nil {
			n.candidates = p.desired.candidates // keep those that were requested earlier
		}
		if p.news = p.desired.uid != n.uid || p.desired.conn != n.conn; p.news {
			p.reported = linkReport{} // if there is no link now, the next reply triggers a report
		}
		p.rerouted = n.via != p.desired.via && !n.via.IsZero() && n.via != n.name
		p.gone, p.desired = time.Time{}, n
		p.MTU.Store(uint32(n.mtu))
	}
	for key, p := range l.Book.peers {
		if !seen[key] && p.gone.IsZero() {
			p.gone, p.desired.conn, p.desired.via = now, 0, peer.Name{}
		}
		l.syncSegments(p)
		// The messages of a cloned host would be mistaken for the original's.
		if w.view != nil && (slices.Contains(w.view.Expelled, key) || w.view.CloneOf != "") {
			l.remove(p, now)
		}
	}
	l.shareWithAbsent()
	l.route(w)
	l.Fast.spread(l, w.sparse)
	l.publish()
	roused := l.roused.Swap(false)
	for _, p := range l.Book.peers {
		if roused {
			p.paths.ResetBackoff()
		}
		if l.engaged(p, now) {
			l.offerCandidates(p, now)
			if p.rerouted || p.news {
				l.repeatHandshakes(p, now)
			}
			if p.rekey {
				l.step(now, session.Want{Key: p.Key}, netip.AddrPort{})
			}
			l.initiate(p, now)
		}
		p.rekey, p.rerouted = false, false
		l.apply(p)
		if p.news && p.Link.Load() != nil {
			l.announce(ctx, p)
		}
		p.news = false
	}
	l.tickNow = true
}

// route applies the mesh's routes and connections. A peer without a route keeps its last hop, and a neighbour that never had one is its own.
// Relayed frames thus flow as soon as the links are back after a restart, before the records of all peers say so.
func (l *SessionLoop) route(w *desired) {
	b := &l.Book
	b.sparse, b.linked, b.reserve = w.sparse, nil, reserveOf(w.view)
	for _, p := range b.peers {
		hop := cmp.Or(b.names[p.desired.via], p.Hop.Load())
		if hop == nil && p.desired.conn != 0 {
			hop = p.Remote
		}
		if p.Hop.Load() != hop || p.rerouted {
			p.Hop.Store(hop)
			p.paths.ResetBackoff()
		}
		if p.desired.conn != 0 {
			b.linked = append(b.linked, p.Remote)
		}
	}
}

// offerCandidates passes the current candidate paths to the peer's Paths.
func (l *SessionLoop) offerCandidates(p *peerState, now time.Time) {
	if w := l.Desired.Load(); p.desired.distant && w.view != nil && now.Sub(p.asked) >= askCandidates {
		p.asked = now
		p.desired.candidates = w.view.Candidates(p.Name)
	}
	candidates := make([]peer.Candidate, 0, len(p.desired.candidates)+2)
	for _, a := range p.desired.candidates {
		if !datapath.IsSynthetic(a) {
			candidates = append(candidates, peer.Candidate{Kind: peer.CandidateDirect, Addr: a})
		}
	}
	if hop := p.Hop.Load(); hop != nil && hop != p.Remote {
		candidates = append(candidates, peer.Candidate{Kind: peer.CandidateRelay})
	}
	if p.desired.conn != 0 {
		candidates = append(candidates, peer.Candidate{Kind: peer.CandidateStream})
	}
	p.paths.Offer(slices.DeleteFunc(candidates, func(w peer.Candidate) bool { return l.leaks(p, w) }))
	for _, a := range p.desired.candidates {
		if w := datapath.CandidateOf(a); l.trusted(w) {
			p.paths.Expect(w)
		}
	}
}

// renew handles a peer that has restarted, or has gained or lost trust. A handshake follows as soon as a path is known. The peer's own
// handshake may have arrived before the news. Its keys then stay, and one more handshake does no harm.
func (l *SessionLoop) renew(p *peerState, n neighbour, now time.Time) {
	if p.desired.clear != n.clear {
		p.handshakes.initiation = sentHandshake{} // the machine gives it up
	}
	if p.desired.clear && !n.clear {
		p.handshakes.response = sentHandshake{} // the machine retires the keys for clear text
	}
	p.added, p.yield = now, time.Time{}
	p.paths = peer.Paths{}
	p.Origin.Store(nil) // its next message then shows a path, even if it comes from the same address
	p.rekey = true
	l.admit(n, now) // it may prefer another cipher now
}

// admit adds a peer to the session machine, or updates it.
func (l *SessionLoop) admit(n neighbour, now time.Time) {
	l.step(now, session.AddPeer{Key: n.key, PSK: l.psk(n), Suite: cipherWith(&n), Clear: n.clear}, netip.AddrPort{})
}

// psk returns the preshared key for handshakes with a peer. Without a common password handshakes must fail, so it then returns one that the
// peer does not have.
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
		l.Log.Warn("peer's key is invalid", "peer", n.name)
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

// freePort allocates switch ports in rotation, so that a number is reused as late as possible.
func (l *SessionLoop) freePort() stack.Port {
	b := &l.Book
	for {
		b.nextPort = max(b.nextPort+1, datapath.FirstRemotePort)
		if b.ports[b.nextPort] == nil {
			return b.nextPort
		}
	}
}

// stage queues a packet until there is a session, and starts a handshake.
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

// unstage sends the queued packets if there is a session and a path, or drops them if they have waited too long.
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

// cipherWith returns the cipher suite for data to a peer.
func cipherWith(n *neighbour) session.Suite {
	switch {
	case n.clear:
		return session.SuiteClear
	case n.aes:
		return session.SuiteAESGCM
	}
	return session.SuiteWireGuard
}

// reserveOf returns the data plane's Allowlist for a view with NoDiscovery, and otherwise nil.
func reserveOf(v *peer.View) *datapath.Allowlist {
	if v == nil || !v.NoDiscovery {
		return nil
	}
	r := &datapath.Allowlist{}
	for _, n := range v.Neighbours {
		r.Addrs = append(r.Addrs, n.Remote.Addr())
	}
	return r
}
