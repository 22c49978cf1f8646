package dataplane

import (
	"context"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/peer"
	"weave.example/weave/peer/wire"
)

// probeLife is the timeout for the reply to a heartbeat.
const probeLife = 10 * time.Second

// overlaySleeve is Weave Net's word for the user-space path.
const overlaySleeve = "sleeve"

// probe is a heartbeat that awaits its reply.
type probe struct {
	seq       uint32
	candidate peer.Candidate
	size      int // of the IP packet; 0 for a heartbeat without padding
	at        time.Time
}

// tickPeer does the periodic work for one peer: it sends waiting packets, starts a handshake if needed, and sends due heartbeats.
func (l *SessionLoop) tickPeer(ctx context.Context, p *peerState, now time.Time) {
	if n := p.Sent.Frames.Load() + p.Passed.Frames.Load(); n != p.frames {
		p.frames, p.trafficAt = n, now
		if at := p.Path.Load(); at != nil && at.Via != nil { // the traffic uses the relay's link too
			if relay := l.Book.peers[at.Via.Key]; relay != nil {
				relay.trafficAt = now
			}
		}
	}
	l.unstage(p, now)
	engaged := l.engaged(p, now)
	if engaged && !p.engaged {
		p.added = now
		l.offerCandidates(p, now)
	}
	if p.engaged = engaged; !engaged {
		l.rest(p, now)
		return
	}
	if p.Keys.Sending() == nil {
		l.initiate(p, now)
	}
	if from := p.Origin.Load(); from != nil {
		p.paths.Heard(datapath.CandidateOf(*from), l.lastHeard(p))
	}
	before := p.paths.Link()
	due := p.paths.Tick(now, now.Sub(p.trafficAt) < trafficFor)
	l.apply(p)
	if p.paths.Link() != before {
		l.announce(ctx, p)
	}
	if p.Keys.Sending() == nil {
		return
	}
	for _, w := range due {
		l.heartbeat(p, w, now)
	}
	l.apply(p) // a round of MTU probes may have ended
	l.judgeKey(p, now)
	l.sweep(p, now)
}

// lastHeard returns when the last message from a peer arrived.
func (l *SessionLoop) lastHeard(p *peerState) time.Time {
	return l.DP.Started.Add(time.Duration(p.LastReceived.Load()) * time.Millisecond)
}

// rest handles a distant peer without traffic, which gets no heartbeats. Its paths are kept for as long as it sends, so that replies can
// use them.
func (l *SessionLoop) rest(p *peerState, now time.Time) {
	if !p.paths.Best().IsZero() && now.Sub(l.lastHeard(p)) > l.Idle {
		p.paths = peer.Paths{} // its address may change before it is needed again
		l.apply(p)
	}
}

// heartbeat sends a heartbeat on a candidate path. If the path is in use, it also sends the MTU probes that are due.
func (l *SessionLoop) heartbeat(p *peerState, w peer.Candidate, now time.Time) {
	l.ask(p, w, 0, now)
	p.paths.Sent(now, w)
	if w != p.paths.Best() && w != p.paths.Link() {
		return
	}
	for _, size := range l.probeSizes(p, w, now) {
		l.ask(p, w, size, now)
	}
}

// ask sends a heartbeat, padded to an IP packet of size bytes unless size is 0.
func (l *SessionLoop) ask(p *peerState, w peer.Candidate, size int, now time.Time) {
	at := l.pathOf(p, w)
	if at == nil {
		return
	}
	p.seq++
	p.probes = append(p.probes, probe{seq: p.seq, candidate: w, size: size, at: now})
	hb := wire.DataHeartbeat{Seq: p.seq, Timestamp: int64(now.Sub(l.DP.Started))} // monotonic time
	l.Out.Scratch = wire.AppendHeartbeat(l.Out.Scratch[:0], hb, size-at.Overhead())
	l.Out.Over(p.Remote, at, l.Out.Scratch)
}

// sweep drops expired probes. It also shrinks the slice, so that a burst of MTU probes does not keep memory for each peer.
func (l *SessionLoop) sweep(p *peerState, now time.Time) {
	if now.Sub(p.answered) < probeLife {
		return
	}
	p.answered = now
	kept := slices.DeleteFunc(p.probes, func(b probe) bool { return now.Sub(b.at) > probeLife })
	if p.probes = kept; cap(kept) > 2*len(kept)+2 {
		p.probes = append([]probe(nil), kept...)
	}
}

// answered handles the reply to a heartbeat.
func (l *SessionLoop) answered(ctx context.Context, p *peerState, b datapath.HeartbeatReply, now time.Time) {
	if p == nil || b.RTT < 0 {
		return
	}
	at := slices.IndexFunc(p.probes, func(asked probe) bool { return asked.seq == b.Seq })
	if at < 0 {
		return
	}
	asked := p.probes[at]
	p.probes = slices.Delete(p.probes, at, at+1)
	mtu := p.paths.MTU(asked.candidate)
	if mtu == nil {
		return // the candidate has been removed
	}
	if asked.size > 0 {
		mtu.Answered(asked.size)
		return
	}
	mtu.Heard()
	p.roundTrip = asked.at
	p.paths.Answered(now, asked.candidate, b.RTT)
	l.apply(p)
	matters := asked.candidate == p.paths.Link() || l.trusted(asked.candidate)
	if matters && (now.Sub(p.reported.at) >= reportAgain || !l.linkOf(p).similar(&p.reported.link)) {
		l.announce(ctx, p)
	}
}

// reportAgain is the interval at which an unchanged link is reported again. The mesh may not have known the peer at the first report.
const reportAgain = 20 * time.Second

// linkReport is the last report to the mesh about a link.
type linkReport struct {
	at   time.Time
	link linkState
}

// linkState is the content of such a report.
type linkState peer.PathChanged

// similar reports whether two states are equal, except for an RTT that differs by at most an eighth.
func (a linkState) similar(b *linkState) bool {
	near := (a.RTT - b.RTT).Abs() <= b.RTT/8
	a.RTT = b.RTT
	return near && a == *b
}

// roam records that a peer's messages now come from another address.
func (l *SessionLoop) roam(p *peerState, from netip.AddrPort, now time.Time) {
	if p == nil {
		return
	}
	p.Origin.Store(&from)
	p.LastReceived.Store(l.DP.Millis.Load())
	if w := datapath.CandidateOf(from); !l.leaks(p, w) {
		p.paths.Seen(now, w)
	}
	l.apply(p)
	l.tickNow = true
}

// apply publishes the candidates that peer.Paths chose to the data plane. A new link also serves the peers that p relays to.
func (l *SessionLoop) apply(p *peerState) {
	had := p.Link.Load() != nil
	l.set(p, &p.Path, p.paths.Best())
	l.set(p, &p.Link, p.paths.Link())
	if had || p.Link.Load() == nil {
		return
	}
	for _, q := range l.Book.peers {
		if q != p && q.Hop.Load() == p.Remote {
			l.set(q, &q.Path, q.paths.Best())
		}
	}
}

// set stores the path for a candidate in slot, or nil if the candidate is unusable.
func (l *SessionLoop) set(p *peerState, slot *atomic.Pointer[datapath.Path], w peer.Candidate) {
	var next *datapath.Path
	if !w.IsZero() {
		next = l.pathOf(p, w)
	}
	at := slot.Load()
	if at == next || at != nil && next != nil && *at == *next {
		return
	}
	if at != nil && next != nil && at.Candidate == next.Candidate && at.MTU != next.MTU {
		l.Log.Info("path MTU changed", "peer", p.Name, "way", w.Kind, "to", w.Addr, "was", at.MTU, "is", next.MTU)
	}
	slot.Store(next)
}

// pathOf returns the path for a candidate, or nil if the candidate is unusable now. It reuses an equal path that is in use.
func (l *SessionLoop) pathOf(p *peerState, w peer.Candidate) *datapath.Path {
	next := l.plan(p, w)
	for _, used := range [...]*datapath.Path{p.Path.Load(), p.Link.Load()} {
		if used != nil && *used == next {
			return used
		}
	}
	if next.Candidate.IsZero() {
		return nil
	}
	return new(next) // a copy, so that the cases above allocate nothing
}

// plan computes the path for a candidate. It returns the zero Path if the candidate is unusable now.
func (l *SessionLoop) plan(p *peerState, w peer.Candidate) datapath.Path {
	mtu := p.paths.MTU(w)
	if mtu == nil {
		return datapath.Path{}
	}
	ceiling, ok := l.ceiling(p, w, mtu)
	if !ok {
		return datapath.Path{}
	}
	if mtu.Current() == 0 || ceiling < mtu.Current() || (w.Kind == peer.CandidateRelay && ceiling != mtu.Ceiling()) {
		mtu.Begin(ceiling)
	}
	switch w.Kind {
	case peer.CandidateRelay:
		return *datapath.NewRelayPath(p.Hop.Load(), mtu.Current())
	case peer.CandidateStream:
		return *datapath.NewStreamPath(p.desired.conn, mtu.Current())
	}
	return *datapath.NewPath(w.Addr, mtu.Current())
}

// ceiling returns the upper bound for a candidate's MTU in bytes of IP, and false if the candidate is unusable. It asks the kernel only
// once for each address; see remeasure.
func (l *SessionLoop) ceiling(p *peerState, w peer.Candidate, mtu *peer.PathMTU) (int, bool) {
	switch w.Kind {
	case peer.CandidateStream:
		return datapath.StreamMTU, p.desired.conn != 0
	case peer.CandidateRelay:
		hop := p.Hop.Load()
		if hop == nil || hop == p.Remote || hop.Link.Load() == nil {
			return 0, false
		}
		return hop.Link.Load().Limit - datapath.OverheadRelay + datapath.OverheadIPv4, true
	}
	if mtu.Current() != 0 {
		return mtu.Ceiling(), true
	}
	return l.measure(w.Addr), true
}

// measure asks the kernel for the path MTU to an address, in bytes of IP.
func (l *SessionLoop) measure(to netip.AddrPort) int {
	s := l.DP.Sockets[0].Of(to.Addr().Is6())
	if s == nil {
		return peer.MinMTU
	}
	mtu, err := s.PathMTU(to)
	if err != nil {
		l.Log.Debug("path MTU", "to", to, "err", err)
		return datapath.DefaultUnderlayMTU
	}
	return mtu
}

// remeasure lowers the MTU of the paths to an address after the kernel has refused a datagram as too large.
func (l *SessionLoop) remeasure(ctx context.Context, to netip.AddrPort) {
	for _, p := range l.Book.peers {
		mtu := p.paths.MTU(peer.Candidate{Kind: peer.CandidateDirect, Addr: to})
		if mtu == nil {
			continue
		}
		if ceiling := l.measure(to); ceiling < mtu.Current() {
			mtu.Begin(ceiling)
			l.apply(p)
			l.announce(ctx, p)
		}
	}
}

// announce reports the state of the link with a neighbour to the mesh.
func (l *SessionLoop) announce(ctx context.Context, p *peerState) {
	if p.desired.conn == 0 {
		return
	}
	in := l.linkOf(p)
	p.reported = linkReport{time.Now(), in}
	select {
	case l.Report <- peer.PathChanged(in):
	case <-ctx.Done():
	}
}

// linkOf describes the link with a neighbour.
func (l *SessionLoop) linkOf(p *peerState) linkState {
	in := linkState{Peer: p.Name, Overlay: overlaySleeve}
	if at := p.Link.Load(); at != nil {
		in.Up, in.MTU, in.Stream = true, at.Limit-wire.FrameOverhead, at.Candidate.Kind == peer.CandidateStream
		in.Address, in.Clear = at.Candidate.Addr, p.desired.clear
		r, _ := p.paths.Report(at.Candidate)
		in.RTT = r.Least // the minimum is stable on busy hosts, and every reported change causes work on all peers
	}
	if on, _ := l.Fast.carries(p.Name); on {
		in.Overlay, in.MTU, in.Clear = OverlayFast, l.Fast.Host.MTU(), l.fastTrusted(p)
	}
	in.Trusted = l.trustedAddress(p)
	return in
}

// trustedAddress returns the first address in a trusted subnet at which a peer answers, or the zero value.
func (l *SessionLoop) trustedAddress(p *peerState) netip.AddrPort {
	for i := range p.paths.Len() {
		w := p.paths.At(i)
		if !l.trusted(w) {
			continue
		}
		if r, _ := p.paths.Report(w); r.Up {
			return w.Addr
		}
	}
	return netip.AddrPort{}
}
