package dataplane

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
	"weave.example/weave/peer/session"
	"weave.example/weave/peer/wire"
	"weave.example/weave/stack"
)

// Timeouts and limits of the session loop.
const (
	// lingering is how long the session with a peer survives after the mesh has lost it, so that a working data path is not cut. The
	// session with a forgotten peer ends at once.
	lingering = 30 * time.Second
	// yieldInitiation is how long the peer with the higher key leaves the first handshake to the other. It then tries too, because behind
	// NAT only one of them gets through.
	yieldInitiation = 300 * time.Millisecond
	// returningFor is how long a restarted daemon does not yield. Traffic is waiting, and the other peer's initiation may be delayed or may
	// have arrived before that peer was known.
	returningFor = 5 * time.Second
	// ageInterval is short because learned multicast state takes effect through ageing (stack.Switch.Age).
	ageInterval = 5 * time.Second
	// loadThreshold is the length of the handshake queue above which cookies are required.
	loadThreshold = 128
)

// SessionLoop owns the handshake machine and everything that the data plane reads. It publishes the table, chooses paths and sends
// heartbeats.
type SessionLoop struct {
	DP      *datapath.Dataplane
	Machine *session.Machine
	Self    session.PublicKey
	Out     *datapath.Output
	Log     *slog.Logger
	Report  chan<- peer.Input // path changes, to the mesh loop

	Desired atomic.Pointer[desired]
	secrets atomic.Pointer[[]peer.Secret]          // of data sessions
	agreed  atomic.Pointer[map[peer.Name][]uint16] // see Agree
	Wake    chan struct{}
	roused  atomic.Bool // all candidates should be probed at once
	Reports shownPaths  // for users

	Book      peerBook
	Idle      time.Duration // see EngagedFor
	Returning bool          // an earlier daemon had peers
	Fast      *Fastdp

	late        lateness
	recent      answeredInitiations
	probes      *rate.Limiter
	aged, shown time.Time // when the switches were last aged, and the reports last updated
	tickNow     bool      // a tick is due at once
}

// peerBook indexes the peers. The data plane's table is built from it.
type peerBook struct {
	peers    map[session.PublicKey]*peerState
	ports    map[stack.Port]*peerState
	names    map[peer.Name]*datapath.Remote
	keys     map[uint32]datapath.KeyEntry
	nextPort stack.Port
	secrets  *[]peer.Secret // the list with which the peers were admitted
	sparse   bool
	linked   []*datapath.Remote
	reserve  *datapath.Allowlist
}

func NewPeerBook() peerBook {
	return peerBook{
		peers: map[session.PublicKey]*peerState{}, ports: map[stack.Port]*peerState{},
		names: map[peer.Name]*datapath.Remote{}, keys: map[uint32]datapath.KeyEntry{},
	}
}

// Want replaces the desired state. It is safe for concurrent use and never blocks. It wakes the loop only for a relevant change: most views
// differ only in round-trip times between other peers.
func (l *SessionLoop) Want(w desired) {
	if old := l.Desired.Swap(&w); old == nil || !old.same(&w) {
		queue.Wake(l.Wake)
	}
}

// Accept replaces the secrets. It is safe for concurrent use and never blocks. Keys in use stay valid, and later handshakes use a secret
// that both ends accept.
func (l *SessionLoop) Accept(list []peer.Secret) {
	l.secrets.Store(&list)
	queue.Wake(l.Wake)
}

// Secrets returns the list of the last Accept. It is safe for concurrent use.
func (l *SessionLoop) Secrets() []peer.Secret { return *l.secrets.Load() }

// Rouse makes the loop probe all candidates at once, because this host's addresses may have changed. It is safe for concurrent use and
// never blocks.
func (l *SessionLoop) Rouse() {
	l.roused.Store(true)
	queue.Wake(l.Wake)
}

// Run runs the loop until ctx ends.
func (l *SessionLoop) Run(ctx context.Context) error {
	pace := peer.PaceBusy
	tick := time.NewTicker(pace)
	defer tick.Stop()
	l.late.reset(time.Now(), pace)
	now := make(chan struct{}, 1) // a tick is due at once
	queue.Wake(now)
	for {
		ticked, stirred := false, false
		select {
		case <-ctx.Done():
			return nil
		case <-l.Wake:
			if l.Desired.Load() != nil {
				l.sync(ctx, l.now())
			}
		case d := <-l.DP.Handshakes:
			l.takeHandshakes(d)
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
			l.Fast.movedStation(l, s, l.now())
		case <-l.fastReady():
			l.fastDone(ctx, l.now())
		case <-l.DP.Stirred:
			ticked, stirred = true, true
		case <-now:
			ticked = true
		case <-tick.C:
			ticked = true
			l.late.fired(time.Now(), pace)
			l.noteShortage(pace)
		}
		if ticked && l.late.allows(time.Now()) {
			l.tick(ctx, l.now())
			if next := l.pace(time.Now(), stirred); next != pace {
				pace = next
				tick.Reset(pace)
				l.late.reset(time.Now(), pace)
			}
		}
		if l.tickNow {
			l.tickNow = false
			queue.Wake(now)
		}
		l.Out.Flush()
	}
}

// now returns the current time and advances the data plane's clock to it.
func (l *SessionLoop) now() time.Time {
	t := time.Now()
	l.DP.Advance(t)
	return t
}

// pace returns the interval to the next tick. It is long while there is no traffic and nothing to probe. The first frame to a peer then
// triggers a tick. After such a tick, stirred keeps the interval short even if no heartbeat is due, as on a host that lags. Every frame would
// otherwise wake the loop.
func (l *SessionLoop) pace(now time.Time, stirred bool) time.Duration {
	pace := peer.PaceIdle
	if stirred {
		pace = peer.PaceBusy
	} else if l.Fast.active() {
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
	late := l.late.at(now)
	for _, p := range l.Book.peers {
		if !p.gone.IsZero() && (now.Sub(p.gone) > lingering || l.scope().Excludes(p.Name)) {
			l.remove(p, now)
			continue
		}
		p.paths.Late(now, late)
		l.tickPeer(ctx, p, now)
	}
	l.fastTick(ctx, now)
	if now.Sub(l.aged) > ageInterval {
		l.aged = now
		l.DP.Switch.Age(l.DP.Stamp())
		l.DP.Segments.Age(l.DP.Stamp())
	}
	if now.Sub(l.shown) > reportInterval {
		l.shown = now
		l.show(now)
	}
}

// publish gives the data plane a new table of the current peers and keys.
func (l *SessionLoop) publish() {
	b := &l.Book
	t := &datapath.Table{
		Remotes: datapath.NewRemotes(b.ports, func(p *peerState) *datapath.Remote { return p.Remote }),
		Keys:    maps.Clone(b.keys), Names: maps.Clone(b.names), Sparse: b.sparse, Allowlist: b.reserve,
	}
	t.Linked = append(make([]*datapath.Remote, 0, peer.RoundCapacity(len(b.linked))), b.linked...)
	l.DP.Table.Store(t)
}

// initiate starts a handshake, unless there is a key, a handshake is in progress, or it is the peer's turn.
func (l *SessionLoop) initiate(p *peerState, now time.Time) {
	if p == nil || p.Keys.Sending() != nil || now.Before(p.yield) {
		return
	}
	l.step(now, session.Want{Key: p.Key}, netip.AddrPort{})
}

// step passes an input to the machine and performs the effects. from is the sender if the input is a datagram. It reports whether
// the input gave a new key.
func (l *SessionLoop) step(now time.Time, in session.Input, from netip.AddrPort) bool {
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
		if p := l.Book.peers[s.Peer]; p != nil {
			p.handshakes.keep(s, now)
		}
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
	return len(eff.Install) > 0
}

// install adds a new key to the data plane's table. The response to this host's own initiation proves its path in both directions. The
// peer's initiation does not, because a firewall may block the response; the peer's next message will show.
func (l *SessionLoop) install(i session.Install, from netip.AddrPort, now time.Time) {
	p := l.Book.peers[i.Peer]
	if p == nil {
		return
	}
	l.Book.keys[i.Keypair.LocalIndex()] = datapath.KeyEntry{Pair: i.Keypair, From: p.Remote}
	if i.Keypair.Initiator() {
		if w := datapath.CandidateOf(from); !l.leaks(p, w) {
			p.paths.Proven(now, w)
		}
		p.trial = p.handshakes.complete(now)
	} else {
		p.paths.Heard(datapath.CandidateOf(from), now)
	}
	l.apply(p)
	l.tickNow = true // send heartbeats and probes at once
}

// send sends a handshake message to the address that it names, or else on the best path, or else on all candidate paths. A response for a
// control connection takes the peer's current one.
func (l *SessionLoop) send(s session.Send) {
	p := l.Book.peers[s.Peer]
	if s.To.IsValid() {
		if w := datapath.CandidateOf(s.To); w.Kind == peer.CandidateStream && p != nil && p.desired.conn != 0 {
			s.To = p.at(w)
		}
		l.Out.Raw(s.To, s.Bytes)
		return
	}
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

// Sealed reports whether a list of secrets has a password and admits no peer without one.
func Sealed(list []peer.Secret) bool { return len(list) > 0 && !slices.Contains(list, peer.NoPassword) }

// probesPerSecond limits the total rate of replies to hosts that check this one.
const probesPerSecond = 100

// answerProbe confirms to a host that checks this one that its datagram has arrived.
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
