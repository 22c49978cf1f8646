package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/peer"
	"weave.example/weave/peer/control"
)

// A Link leads to the hosts of a network that this host has not entered.
type Link struct {
	View    func() *peer.View
	Send    func(context.Context, peer.Input) error
	Receive func() []peer.ReceivedMessage // returns what has arrived since the last call

	equal func(peer.Name) bool // may be nil
}

// Members returns the reachable hosts that are in a network.
func (k Link) Members() []*peer.PeerView {
	return slices.DeleteFunc(slices.Clone(k.View().Peers), func(p *peer.PeerView) bool {
		return p.Newcomer() || k.equal != nil && k.equal(p.Name)
	})
}

// maxUnread limits an inbox, in bytes.
const maxUnread = 32 << 20

// An inbox holds the messages of a Link.
type inbox struct {
	mu    sync.Mutex
	list  []peer.ReceivedMessage
	bytes int
	read  bool
}

func (b *inbox) put(list []peer.ReceivedMessage) {
	const overhead = 256
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, m := range list {
		if b.bytes < maxUnread {
			b.list = append(b.list, m)
			b.bytes += overhead + len(m.Data)
		}
	}
}

func (b *inbox) take() []peer.ReceivedMessage {
	b.mu.Lock()
	defer b.mu.Unlock()
	list := b.list
	b.list = nil
	b.bytes = 0
	b.read = true
	return list
}

func (b *inbox) wasRead() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.read
}

// Visit connects to the host that has granted a pass, and calls look. The connection has a mesh of its own, which knows no peers and saves
// none. Its record has no nickname and no address, so the network neither lists this host afterwards nor dials it.
func (m *Memory) Visit(ctx context.Context, st *store.Store, cfg config.Config, pass Pass, look func(context.Context, Link) error) error {
	t, err := m.dialler(cfg, pass.secrets)
	if err != nil {
		return err
	}
	v := &visit{store: st, transport: t, in: make(chan peer.Input, 256), events: make(chan control.Event, 256)}
	v.mesh = peer.NewMesh(peer.Config{
		Identity: m.Identity, Name: m.Name, Incarnation: rand.Uint64(), Rand: rand.NewPCG(rand.Uint64(), rand.Uint64()),
		Capabilities: peer.CapNewcomer, NoDiscovery: true, Password: true, Secrets: peer.IDsOf(pass.secrets),
		Settled: m.Settled, Version: savedMesh(st, cfg.Log).Version,
	})
	_ = v.step(peer.Tick{}) // publishes the first view
	t.Dial(pass.at)
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	defer wait.Alongside(ctx, func(ctx context.Context) { fail(t.Run(ctx, v.events)) })()
	defer wait.Alongside(ctx, func(ctx context.Context) { fail(v.run(ctx)) })()
	err = look(ctx, Link{View: v.view.Load, Send: v.submit, Receive: v.inbox.take})
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%s: %w", pass.at, context.Cause(ctx))
	}
	return err
}

// A visit drives a mesh with one connection.
type visit struct {
	mesh      *peer.Mesh
	store     *store.Store
	transport *control.Transport
	in        chan peer.Input
	events    chan control.Event
	view      atomic.Pointer[peer.View]
	inbox     inbox
}

func (v *visit) submit(ctx context.Context, in peer.Input) error {
	select {
	case v.in <- in:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// run returns why the connection has ended.
func (v *visit) run(ctx context.Context) error {
	for {
		var in peer.Input = peer.Tick{}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case in = <-v.in:
		case ev := <-v.events:
			in = translate(ev)
		case <-time.After(untilDeadline(v.mesh)):
		}
		if err := v.step(in); err != nil {
			return err
		}
	}
}

func (v *visit) step(in peer.Input) error {
	switch in := in.(type) {
	case peer.DialFailed:
		if in.Cause.Refused() {
			return ErrRotated
		}
		return errors.New(in.Reason)
	case peer.ConnDown:
		return errors.New(in.Reason)
	}
	eff := v.mesh.Step(time.Now(), in)
	keep(v.store, slices.DeleteFunc(eff.Save, func(s peer.Save) bool { return meshPrefix+s.Key != keyVersion }))
	if eff.Publish != nil {
		v.view.Store(eff.Publish)
	}
	for _, s := range eff.Send {
		v.transport.Send(uint64(s.Conn), s.Message)
	}
	v.inbox.put(eff.Received)
	if len(eff.Close) > 0 {
		return errors.New(eff.Close[0].Reason)
	}
	return nil
}
