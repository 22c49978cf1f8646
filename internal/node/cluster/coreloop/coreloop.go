package coreloop

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
)

const (
	// queueLen is the capacity of the input queue. When it is full, messages are dropped and counted. The peers' periodic digests repair
	// the loss.
	queueLen = 1024
	// batch is the maximum number of inputs that share one write to disk.
	batch = 256
	// cancelTimeout limits the wait for a core to cancel an abandoned request.
	cancelTimeout = time.Second
	// endNotice is the time from the end of a loop until its calls fail. Callers whose contexts end with it see that first.
	endNotice = 100 * time.Millisecond
)

// errEnded is the error of a call whose context outlasts the loop, as that of a clean-up does.
var errEnded = fmt.Errorf("weave is stopping: %w", context.Canceled)

// Driver adapts a core to the loop.
type Driver[In, View, Reply any] struct {
	Step     func(now time.Time, in In) Effects[View, Reply]
	Deadline func() time.Time // when Tick is due; zero = never
	Tick     In
	Message  func(from peer.Name, data []byte) In // wraps a message from another peer's core
	// Look returns inputs that describe changes in the core's environment, such as the mesh's view.
	Look func() []In
	// Refuse returns the reply to send instead of r when the save failed. It may be nil if the core saves nothing.
	Refuse func(r Reply, err error) Reply
	// SendsUnsaved is set if peers may learn state that this host then loses. A failed save then drops only the messages of requests.
	SendsUnsaved bool
	// Cancel returns the input that cancels a request. It may be nil if the core always replies at once.
	Cancel func(id uint64) In
}

// Effects are the results of a step. They are performed in field order.
type Effects[View, Reply any] struct {
	Save    []store.Save
	Publish *View                   // nil: unchanged
	Send    []peer.SendMessage      // the loop sets the Channel
	Reply   *Reply                  // to the input of this step
	Replies []Answer[Reply]         // to any requests, for a core that lets them wait
	After   []func(context.Context) // must not block
}

// Answer is a reply with the ID of its request.
type Answer[Reply any] struct {
	ID    uint64
	Reply Reply
}

// Loop owns a core.
type Loop[In, View, Reply any] struct {
	core    Driver[In, View, Reply]
	channel peer.Channel
	mesh    *cluster.Mesh
	store   *store.Store

	in      chan call[In, Reply]
	wake    chan struct{} // the core's environment has changed
	ended   chan struct{} // closed soon after Run has returned
	ids     atomic.Uint64
	dropped atomic.Uint64
	view    atomic.Pointer[View]

	unsaved bool // some of the core's changes are not on disk
	waiting map[uint64]chan<- Reply
}

// call is an input and the channel for its reply.
type call[In, Reply any] struct {
	in    In
	id    uint64
	reply chan<- Reply // buffered; nil if no reply is expected
}

// New returns the loop for a core and subscribes it to a channel of the mesh. The mesh must have published its first view.
func New[In, View, Reply any](core Driver[In, View, Reply], m *cluster.Mesh, channel peer.Channel, st *store.Store) *Loop[In, View, Reply] {
	l := &Loop[In, View, Reply]{
		core: core, channel: channel, mesh: m, store: st,
		in: make(chan call[In, Reply], queueLen), wake: make(chan struct{}, 1), ended: make(chan struct{}), waiting: map[uint64]chan<- Reply{},
	}
	m.Subscribe(channel, func(from peer.Name, data []byte) {
		if !queue.Offer(l.in, call[In, Reply]{in: core.Message(from, data)}) {
			l.dropped.Add(1)
		}
	})
	m.WatchView(func(*peer.View) { l.Wake() })
	m.WatchCarried(l.Wake)
	l.Wake()
	return l
}

// Wake schedules a call of Driver.Look.
func (l *Loop[In, View, Reply]) Wake() { queue.Wake(l.wake) }

// View returns the view that the core published last, or nil if there is none yet.
func (l *Loop[In, View, Reply]) View() *View { return l.view.Load() }

// Dropped returns the number of messages dropped because a queue was full, here or in the mesh, or because a save failed.
func (l *Loop[In, View, Reply]) Dropped() uint64 { return l.dropped.Load() }

// Run runs the loop until ctx ends. It must be called once. Later calls of the core fail instead of waiting for it.
func (l *Loop[In, View, Reply]) Run(ctx context.Context) error {
	defer func() { time.AfterFunc(endNotice, func() { close(l.ended) }) }()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		var fx Effects[View, Reply]
		select {
		case <-ctx.Done():
			return nil
		case <-l.wake:
			l.look(&fx)
		case c := <-l.in:
			select {
			case <-l.wake:
				l.look(&fx)
			default:
			}
			l.batch(&fx, c)
		case <-timer.C:
			l.step(&fx, l.core.Tick, 0)
		}
		l.perform(ctx, fx)
		wait := cluster.IdleTick
		if d := l.core.Deadline(); !d.IsZero() {
			wait = max(time.Until(d), 0)
		}
		timer.Reset(wait)
	}
}

// Feed gives the core an input and performs the effects before it returns.
func (l *Loop[In, View, Reply]) Feed(in In) {
	var fx Effects[View, Reply]
	l.step(&fx, in, 0)
	l.perform(context.Background(), fx)
}

func (l *Loop[In, View, Reply]) look(fx *Effects[View, Reply]) {
	for _, in := range l.core.Look() {
		l.step(fx, in, 0)
	}
}

// batch processes c and the inputs queued behind it.
func (l *Loop[In, View, Reply]) batch(fx *Effects[View, Reply], c call[In, Reply]) {
	for n := 1; ; n++ {
		if c.reply != nil {
			l.waiting[c.id] = c.reply
		}
		l.step(fx, c.in, c.id)
		if n == batch {
			return
		}
		select {
		case c = <-l.in:
		default:
			return
		}
	}
}

// step adds the effects of an input to fx. id is 0 unless the input is a request.
func (l *Loop[In, View, Reply]) step(fx *Effects[View, Reply], in In, id uint64) {
	next := l.core.Step(time.Now(), in)
	fx.Save = append(fx.Save, next.Save...)
	if next.Publish != nil {
		fx.Publish = next.Publish
	}
	fx.Send = append(fx.Send, next.Send...)
	if next.Reply != nil {
		fx.Replies = append(fx.Replies, Answer[Reply]{id, *next.Reply})
	}
	fx.Replies = append(fx.Replies, next.Replies...)
	fx.After = append(fx.After, next.After...)
}

// perform carries out effects, the save first. While saves fail, the core keeps running but its decisions stay on this host: requests fail
// and messages are dropped, except as SendsUnsaved says. The peers repair the loss later.
func (l *Loop[In, View, Reply]) perform(ctx context.Context, fx Effects[View, Reply]) {
	if err := l.save(fx.Save); err != nil {
		if !l.core.SendsUnsaved || len(fx.Replies) > 0 {
			l.dropped.Add(uint64(len(fx.Send)))
			fx.Send = nil
		}
		for i := range fx.Replies {
			fx.Replies[i].Reply = l.core.Refuse(fx.Replies[i].Reply, err)
		}
	}
	if fx.Publish != nil {
		l.view.Store(fx.Publish)
	}
	for _, s := range fx.Send {
		s.Channel = l.channel
		if !queue.Offer[peer.Input](l.mesh.In, s) {
			l.dropped.Add(1) // the mesh is overloaded and must not block the core
		}
	}
	for _, r := range fx.Replies {
		if to := l.waiting[r.ID]; to != nil {
			delete(l.waiting, r.ID)
			to <- r.Reply
		}
	}
	for _, do := range fx.After {
		do(ctx)
	}
}

// save makes saves durable. After a failure it keeps failing until all earlier changes are on disk too.
func (l *Loop[In, View, Reply]) save(saves []store.Save) error {
	if len(saves) == 0 && !l.unsaved {
		return nil
	}
	err := l.store.Update(saves)
	if l.unsaved = err != nil; l.unsaved {
		l.store.Keep(saves...)
	}
	return err
}

// Send queues an input without waiting for a reply. It fails only if ctx or the loop ends.
func (l *Loop[In, View, Reply]) Send(ctx context.Context, in In) error {
	return l.put(ctx, call[In, Reply]{in: in})
}

func (l *Loop[In, View, Reply]) put(ctx context.Context, c call[In, Reply]) error {
	select {
	case l.in <- c:
		return nil
	case <-l.ended:
		return errEnded
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Call sends a request to the core and waits for the reply. If ctx ends first, it cancels the request.
func (l *Loop[In, View, Reply]) Call(ctx context.Context, in In) (Reply, error) {
	return l.Ask(ctx, func(uint64) In { return in })
}

// Ask is like Call, for a request that contains its own ID.
func (l *Loop[In, View, Reply]) Ask(ctx context.Context, request func(id uint64) In) (r Reply, err error) {
	id := l.ids.Add(1)
	replies := make(chan Reply, 1)
	if err := l.put(ctx, call[In, Reply]{in: request(id), id: id, reply: replies}); err != nil {
		return r, err
	}
	select {
	case r = <-replies:
		return r, nil
	case <-l.ended:
		if len(replies) > 0 {
			return <-replies, nil
		}
		return r, errEnded
	case <-ctx.Done():
	}
	if l.core.Cancel == nil {
		return r, context.Cause(ctx)
	}
	// The request may have succeeded already. The caller then gets the reply and must undo it.
	end, cancel := context.WithTimeout(context.WithoutCancel(ctx), cancelTimeout)
	defer cancel()
	if l.put(end, call[In, Reply]{in: l.core.Cancel(id)}) != nil {
		return r, context.Cause(ctx)
	}
	select {
	case r = <-replies:
		return r, nil
	case <-l.ended:
	case <-end.Done():
	}
	return r, context.Cause(ctx)
}
