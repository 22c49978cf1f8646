package paths

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"weave.example/weave/internal/node/datapath"
	"weave.example/weave/internal/node/queue"
	"weave.example/weave/internal/ticker"
	"weave.example/weave/peer"
	"weave.example/weave/peer/session"
	"weave.example/weave/peer/wire"
	"weave.example/weave/stack"
)

// Times of the session loop.
const (
	// lingering keeps the session of a peer that the mesh lost: a data path that
	// works is not cut for it. That of a forgotten peer ends at once.
	lingering = 30 * time.Second
	// yieldInitiation is how long the peer with the higher key leaves the first
	// handshake to the other; behind NAT only one of them gets through.
	yieldInitiation = 300 * time.Millisecond
	// returningFor is how long a restarted daemon does not yield. Traffic waits, and
	// the other's initiation may be held back or have come before its sender was known.
	returningFor = 5 * time.Second
	// ageInterval is short because knowledge of multicast comes into force by
	// ageing (stack.Switch.Age).
	ageInterval = 5 * time.Second
	// loadThreshold is the handshake queue's length from which cookies are asked.
	loadThreshold = 128
)

// SessionLoop owns the handshake machine and everything that the data plane
// reads: it publishes the table, chooses paths, sends heartbeats.
type SessionLoop struct {
	DP      *datapath.Dataplane
	Machine *session.Machine
	Self    session.PublicKey
	Out     *datapath.Output
	Log     *slog.Logger
	Report  chan<- peer.Input // path changes, to the mesh loop

	Wanted  atomic.Pointer[desired]
	secrets atomic.Pointer[[]peer.Secret] // of data sessions
	Wake    chan struct{}
	roused  atomic.Bool // all candidates are to be tried at once
	Reports shownPaths  // for users

	Book      peerBook
	Idle      time.Duration // see engagedFor
	Returning bool          // an earlier daemon had peers
	timers
	Fast   *Fastdp // nil in tests
	probes *rate.Limiter
}

// chores is when what is done now and then was done last.
type timers struct {
	aged, shown time.Time
	tickNow     bool // a tick is due at once
}

// peerBook is the session loop's peers, and what the table is made of.
type peerBook struct {
	peers    map[session.PublicKey]*peerState
	ports    map[stack.Port]*peerState
	names    map[peer.Name]*datapath.Remote
	keys     map[uint32]datapath.KeyEntry
	nextPort stack.Port
	secrets  *[]peer.Secret // that peers were admitted with
	sparse   bool
	linked   []*datapath.Remote
	reserve  *datapath.Reserve
}

func NewPeerBook() peerBook {
	return peerBook{
		peers: map[session.PublicKey]*peerState{}, ports: map[stack.Port]*peerState{},
		names: map[peer.Name]*datapath.Remote{}, keys: map[uint32]datapath.KeyEntry{},
	}
}

// Want replaces what the mesh wants; any goroutine may call it, it never blocks.
// Most views of the mesh differ in what is of no interest here, some round-trip
// time between others.
func (l *SessionLoop) Want(w desired) {
	if old := l.Wanted.Swap(&w); old == nil || !old.same(&w) {
		queue.Wake(l.Wake)
	}
}

// Accept replaces the secrets; any goroutine may call it, it never blocks. Keys in
// use stay, the next handshakes are made with a secret that both ends accept.
func (l *SessionLoop) Accept(list []peer.Secret) {
	l.secrets.Store(&list)
	queue.Wake(l.Wake)
}

// Rouse has all candidates tried at once, as those to us may have changed; any goroutine
// may call it, it never blocks.
func (l *SessionLoop) Rouse() {
	l.roused.Store(true)
	queue.Wake(l.Wake)
}

// Run works until ctx ends.
func (l *SessionLoop) Run(ctx context.Context) error {
	pace := peer.PaceBusy
	tick := ticker.New(pace)
	defer tick.Stop()
	now := make(chan struct{}, 1) // a tick is due at once
	queue.Wake(now)
	for {
		ticked := false
		select {
		case <-ctx.Done():
			return nil
		case <-l.Wake:
			if l.Wanted.Load() != nil {
				l.sync(ctx, l.now())
			}
		case d := <-l.DP.Handshakes:
			l.handshake(d)
		case p := <-l.DP.Wants:
			l.initiate(l.Book.ports[p], l.now())
		case s := <-l.DP.Stagings:
			l.stage(l.Book.ports[s.Port], s.Staged, l.now())
		case m := <-l.DP.Moves:
			l.roam(l.Book.ports[m.Port], m.From, l.now())
		case b := <-l.DP.HeartbeatReplies:
			l.answered(ctx, l.Book.ports[b.Port], b, l.now())
		case to := <-l.DP.Remeasure:
			l.remeasure(ctx, to)
		case r := <-l.DP.FastReports:
			l.fastReported(l.Book.ports[r.Port], r.Plain, false, l.now())
		case s := <-l.DP.MovedStations:
			if l.Fast != nil {
				l.Fast.movedStation(l, s, l.now())
			}
		case <-l.fastReady():
			l.fastDone(ctx, l.now())
		case <-l.DP.Stirred:
			ticked = true
		case <-now:
			ticked = true
		case <-tick.C:
			ticked = true
		}
		if ticked {
			l.tick(ctx, l.now())
			if next := l.pace(time.Now()); next != pace {
				pace = next
				tick.Reset(pace)
			}
		}
		if l.tickNow {
			l.tickNow = false
			queue.Wake(now)
		}
		l.Out.Flush()
	}
}

// now advances the data plane's clock.
func (l *SessionLoop) now() time.Time {
	t := time.Now()
	l.DP.Advance(t)
	return t
}

// pace is how soon the next tick is due. Where there is no traffic and nothing to find out, ticks are few, and the first frame to a
// peer brings the next one.
func (l *SessionLoop) pace(now time.Time) time.Duration {
	pace := peer.PaceIdle
	if l.Fast.active() {
		pace = l.Fast.Core.Pace(now)
	}
	for _, p := range l.Book.peers {
		its := l.paceOf(p, now)
		if calm := its > peer.PaceBusy; p.Calm.Load() != calm {
			p.Calm.Store(calm)
		}
		pace = min(pace, its)
	}
	l.DP.Rest(pace > peer.PaceBusy)
	return pace
}

func (l *SessionLoop) paceOf(p *peerState, now time.Time) time.Duration {
	switch {
	case !p.gone.IsZero(), !l.engaged(p, now):
		return peer.PaceIdle
	case p.Keys.Sending() == nil, len(p.waiting) > 0:
		return peer.PaceBusy
	}
	return p.paths.Pace()
}

// tick runs the timers of sessions and heartbeats.
func (l *SessionLoop) tick(ctx context.Context, now time.Time) {
	for len(l.DP.LaterReplies) > 0 {
		b := <-l.DP.LaterReplies
		l.answered(ctx, l.Book.ports[b.Port], b, now)
	}
	l.step(now, session.Tick{}, netip.AddrPort{})
	for _, p := range l.Book.peers {
		if !p.gone.IsZero() && (now.Sub(p.gone) > lingering || l.scope().Shuns(p.Name)) {
			l.remove(p, now)
			continue
		}
		l.tickPeer(ctx, p, now)
	}
	l.fastTick(ctx, now)
	if now.Sub(l.timers.aged) > ageInterval {
		l.timers.aged = now
		l.DP.Switch.Age(l.DP.Stamp())
		l.DP.Segments.Age(l.DP.Stamp())
	}
	if now.Sub(l.timers.shown) > reportInterval {
		l.timers.shown = now
		l.show(now)
	}
}

// publish shows the data plane the peers and keys of this moment.
func (l *SessionLoop) publish() {
	b := &l.Book
	t := &datapath.Table{
		Remotes: datapath.NewRemotes(b.ports, func(p *peerState) *datapath.Remote { return p.Remote }),
		Keys:    maps.Clone(b.keys), Names: maps.Clone(b.names), Sparse: b.sparse, Reserve: b.reserve,
	}
	t.Linked = append(make([]*datapath.Remote, 0, peer.Ample(len(b.linked))), b.linked...)
	l.DP.Table.Store(t)
}

// initiate starts a handshake unless there is a key, one is under way or it is
// the other's turn.
func (l *SessionLoop) initiate(p *peerState, now time.Time) {
	if p == nil || p.Keys.Sending() != nil || now.Before(p.yield) {
		return
	}
	l.step(now, session.Want{Key: p.Key}, netip.AddrPort{})
}

func (l *SessionLoop) handshake(d datapath.Datagram) {
	if typ, _, _ := wire.MessageType(d.Bytes); typ == wire.TypeProbe {
		l.answerProbe(d)
		return
	}
	l.step(l.now(), session.Datagram{
		From: d.From, Bytes: d.Bytes, UnderLoad: len(l.DP.Handshakes) > loadThreshold,
	}, d.From)
}

// step feeds the machine and performs its effects; from is where an input that
// is a datagram came from.
func (l *SessionLoop) step(now time.Time, in session.Input, from netip.AddrPort) {
	eff := l.Machine.Step(now, in)
	for _, i := range eff.Install {
		l.install(i, from, now)
	}
	for _, r := range eff.Retire {
		delete(l.Book.keys, r.Index)
	}
	l.fastKeys(eff, now)
	if len(eff.Install)+len(eff.Retire) > 0 {
		l.publish()
	}
	for _, s := range eff.Send {
		l.send(s)
	}
	for _, key := range eff.Keepalive {
		if p := l.Book.peers[key]; p != nil {
			l.Out.Plain(p.Remote, nil)
		}
	}
	for _, key := range eff.Failed {
		if p := l.Book.peers[key]; p != nil {
			l.Log.Info("no answer to handshakes", "peer", p.Name)
		}
	}
	for _, d := range eff.Dropped {
		l.DP.Counters.Handshakes[d.Reason].Add(1)
	}
}

// install makes a new key known to the data plane. The way that the answer to our
// handshake came works. That of the other end's handshake may be one that our answer
// does not take, a firewall being on it: what the other end sends next will tell.
func (l *SessionLoop) install(i session.Install, from netip.AddrPort, now time.Time) {
	p := l.Book.peers[i.Peer]
	if p == nil {
		return
	}
	l.Book.keys[i.Keypair.LocalIndex()] = datapath.KeyEntry{Pair: i.Keypair, From: p.Remote}
	if i.Keypair.Initiator() {
		p.paths.Proven(now, datapath.CandidateOf(from))
	} else {
		p.paths.Heard(datapath.CandidateOf(from), now)
	}
	l.apply(p)
	l.tickNow = true // heartbeat, and probe, at once
}

// send passes a handshake message on: where it must go, or the candidate that works,
// or all candidates there may be.
func (l *SessionLoop) send(s session.Send) {
	if s.To.IsValid() {
		l.Out.Raw(s.To, s.Bytes)
		return
	}
	p := l.Book.peers[s.Peer]
	if p == nil {
		return
	}
	candidates := p.paths.All()
	if best := p.paths.Best(); !best.IsZero() {
		candidates = []peer.Candidate{best}
	}
	for _, w := range candidates {
		l.Out.Raw(p.at(w), s.Bytes)
	}
}

// Sealed tells that a list has passwords, and lets nobody in without.
func Sealed(list []peer.Secret) bool { return len(list) > 0 && !slices.Contains(list, peer.NoPassword) }

// probesPerSecond bounds the answers to hosts that check this one, all together.
const probesPerSecond = 100

// answerProbe tells somebody who checks this host that a datagram has arrived.
func (l *SessionLoop) answerProbe(d datapath.Datagram) {
	if l.probes == nil {
		l.probes = rate.NewLimiter(probesPerSecond, probesPerSecond)
	}
	if !l.probes.Allow() {
		l.DP.Counters.Handshakes[session.DropRateLimited].Add(1)
		return
	}
	if answer, ok := wire.AppendProbeAnswer(nil, d.Bytes, d.From); ok {
		l.Out.Raw(d.From, answer)
	}
}
