package cluster

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/peer"
	"weave.example/weave/peer/control"
)

// IdleTick bounds the wait of the mesh loop when the mesh has no deadline.
const IdleTick = time.Minute

// Mesh owns peer.Mesh: it feeds it inputs and performs its effects. All other code reads the published view.
type Mesh struct {
	Mesh      *peer.Mesh
	Transport *control.Transport
	Store     *store.Store
	Sessions  *dataplane.SessionLoop
	Log       *slog.Logger
	Cluster   bool // Kubernetes has the list of members, and only a deleted node loses its addresses

	received map[peer.Channel]func(from peer.Name, data []byte) // the subsystems' handlers; they must not block
	watchers []func(*peer.View)

	// Entry waits while this host enters a network, and returns what has given way since the last call. It may be nil.
	Entry func(context.Context) (notes []string, waited bool)

	door   *Door // nil unless it is closed
	gate   Gate
	met    atomic.Bool          // another host has had our password
	failed func(address string) // hears of failed dials; it must not block, and may be nil

	probation probation

	In      chan peer.Input
	Events  chan control.Event
	Refused RefusedLog
	View    atomic.Pointer[peer.View] // set by the first Step
}

// Run runs the loop until ctx ends.
func (l *Mesh) Run(ctx context.Context) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case in := <-l.In:
			if call, asked := in.(awaited); asked {
				call.done <- l.Step(call.Input).Ruled
			} else {
				l.Step(in)
			}
		case ev := <-l.Events:
			if l.passesProbation(ev) {
				l.deliver(ev)
			}
		case <-timer.C:
			l.Step(peer.Tick{})
		}
		timer.Reset(untilDeadline(l.Mesh))
	}
}

// untilDeadline returns the time until a mesh needs a Tick.
func untilDeadline(m *peer.Mesh) time.Duration {
	if d := m.Deadline(); !d.IsZero() {
		return max(time.Until(d), 0)
	}
	return IdleTick
}

// Submit queues an input for the mesh. It blocks while the queue is full.
func (l *Mesh) Submit(ctx context.Context, in peer.Input) error {
	select {
	case l.In <- in:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// awaited is an input whose sender waits until its effects are performed.
type awaited struct {
	peer.Input
	done chan peer.RulingResult // capacity 1
}

// Apply is like Submit but waits until the view reflects the input.
func (l *Mesh) Apply(ctx context.Context, in peer.Input) error {
	_, err := l.decide(ctx, in)
	return err
}

// decide is like Apply and also returns the result of a ruling.
func (l *Mesh) decide(ctx context.Context, in peer.Input) (peer.RulingResult, error) {
	call := awaited{Input: in, done: make(chan peer.RulingResult, 1)}
	if err := l.Submit(ctx, call); err != nil {
		return peer.RulingResult{}, err
	}
	select {
	case ruled := <-call.done:
		return ruled, nil
	case <-ctx.Done():
		return peer.RulingResult{}, ctx.Err()
	}
}

// deliver feeds the mesh a transport event.
func (l *Mesh) deliver(ev control.Event) {
	if r, refused := ev.(control.Refused); refused && l.Refused.shouldLog(r.Remote.Addr(), time.Now()) {
		l.Log.Warn("connection refused", "remote", r.Remote, "err", r.Err)
	}
	if up, ok := ev.(control.Up); ok && up.Conn.Static != l.View.Load().Self.X25519 {
		l.met.Store(true)
	}
	if in := translate(ev); in != nil {
		l.Step(in)
	}
	if dial, failed := ev.(control.DialFailed); failed && l.failed != nil {
		l.failed(dial.Target)
	}
}

// translate converts a transport event to an input. It returns nil if the mesh need not see the event.
func translate(ev control.Event) peer.Input {
	switch ev := ev.(type) {
	case control.Up:
		return peer.ConnUp{Conn: peer.ConnID(ev.Conn.ID()), Dialled: ev.Conn.Dialled, Remote: ev.Conn.Remote, Static: ev.Conn.Static}
	case control.Message:
		return peer.Received{Conn: peer.ConnID(ev.Conn.ID()), Message: ev.Message}
	case control.Down:
		return peer.ConnDown{Conn: peer.ConnID(ev.Conn.ID()), Reason: ev.Err.Error()}
	case control.DialFailed:
		return peer.DialFailed{Address: ev.Target, Reason: ev.Err.Error(), Cause: ev.Cause}
	}
	return nil
}

// Step feeds the mesh one input and performs the effects. The saved state can be relearnt, so Step does not wait for the disk.
func (l *Mesh) Step(in peer.Input) peer.Effects {
	in = l.gate.admit(in)
	d := l.door
	eff := l.Mesh.Step(time.Now(), d.admit(in))
	if d == nil {
		l.perform(eff)
		return eff
	}
	d.withhold(&eff)
	if _, enters := in.(peer.Entered); enters {
		d.release(&eff)
		l.door = nil
		defer close(d.opened)
	}
	l.perform(eff)
	if l.door != nil && d.needless() {
		l.Step(peer.Entered{})
	}
	return eff
}

func (l *Mesh) perform(eff peer.Effects) {
	keep(l.Store, eff.Save)
	if eff.Publish != nil {
		eff.Publish = l.gate.filter(eff.Publish, l.View.Load())
		defer l.gate.announce()
		l.View.Store(eff.Publish)
		l.Sessions.Want(dataplane.DesiredSessions(eff.Publish, l.Sessions.Desired.Load()))
		for _, show := range l.watchers {
			show(eff.Publish)
		}
	}
	for _, s := range eff.Send {
		l.Transport.Send(uint64(s.Conn), s.Message)
	}
	for _, d := range eff.Dial {
		l.Transport.Dial(d.Address)
	}
	for _, c := range eff.Close {
		l.Transport.Close(uint64(c.Conn), c.Reason)
	}
	for _, h := range eff.Received {
		if take := l.received[h.Channel]; take != nil {
			take(h.From, h.Data)
		}
	}
	for _, e := range eff.Events {
		l.logEvent(e)
	}
}

// keep stores what the mesh saves.
func keep(st *store.Store, list []peer.Save) {
	if len(list) == 0 {
		return
	}
	saves := make([]store.Save, len(list))
	for i, s := range list {
		saves[i] = store.Save{Key: meshPrefix + s.Key, Value: s.Value}
	}
	st.Keep(saves...)
}

func (l *Mesh) logEvent(e peer.Event) {
	level := [...]slog.Level{peer.LevelDebug: slog.LevelDebug, peer.LevelInfo: slog.LevelInfo, peer.LevelWarn: slog.LevelWarn}[e.Level]
	attrs := make([]slog.Attr, len(e.Attrs))
	for i, a := range e.Attrs {
		attrs[i] = slog.String(a.Key, a.Value)
	}
	l.Log.LogAttrs(context.Background(), level, e.Text, attrs...)
}

// Subscribe registers take for the messages of a channel. take must not block.
func (l *Mesh) Subscribe(c peer.Channel, take func(from peer.Name, data []byte)) {
	if l.received == nil {
		l.received = map[peer.Channel]func(peer.Name, []byte){}
	}
	l.received[c] = take
}

// Expel implements api.Expel.
func (l *Mesh) Expel(ctx context.Context, q api.PeerRef) (string, error) {
	return l.decideOn(ctx, peer.Expel{Peer: q.Peer})
}

// Admit implements api.Admit.
func (l *Mesh) Admit(ctx context.Context, q api.PeerRef) (string, error) {
	return l.decideOn(ctx, peer.Admit{Peer: q.Peer})
}

// Remove makes all hosts refuse and forget a host, which may be this one.
func (l *Mesh) Remove(ctx context.Context, host peer.Remove) error {
	_, err := l.decideOn(ctx, host)
	return err
}

// leaveTime limits how long Leave waits.
const leaveTime = 3 * time.Second

// Leave removes this host, and waits until its neighbours have confirmed that by hanging up.
func (l *Mesh) Leave(ctx context.Context) error {
	self := l.View.Load().Self
	if err := l.Remove(ctx, peer.Remove{Key: self.Key, Name: self.Name, Nickname: self.Nickname}); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, leaveTime)
	defer cancel()
	wait.Until(ctx, refusalsLook, func() bool { return len(l.View.Load().Neighbours) == 0 })
	return nil
}

func (l *Mesh) decideOn(ctx context.Context, in peer.Input) (string, error) {
	ruled, err := l.decide(ctx, in)
	if err != nil {
		return "", err
	}
	if ruled.Fault != "" {
		return "", api.Invalid(ruled.Fault)
	}
	return ruled.Peer.String(), nil
}

// WatchView makes f be called with each new view. f must not block. WatchView must be called before Run.
func (l *Mesh) WatchView(f func(*peer.View)) { l.watchers = append(l.watchers, f) }
