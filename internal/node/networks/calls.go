package networks

import (
	"context"
	"errors"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/queue"
	"weave.example/weave/runtime/networks"
)

// Create makes a network on all hosts, or joins the one that has its name if that has all that is asked for. When ctx ends first there is
// none in the end.
func (l *Loop) Create(ctx context.Context, c networks.Create) (n networks.Network, joined bool, err error) {
	r, err := l.ask(ctx, c)
	if err == nil && r.creates && ctx.Err() != nil { // nobody waits for it any more
		err = errors.Join(ctx.Err(), l.Remove(context.WithoutCancel(ctx), r.Network.ID))
	}
	if err != nil {
		return n, false, err
	}
	return r.Network, r.Joined, nil
}

// Remove takes a network away on all hosts, unless one of them has containers in it.
func (l *Loop) Remove(ctx context.Context, id string) error {
	_, err := l.ask(ctx, networks.Remove{ID: id})
	return err
}

// List has all networks, the older first.
func (l *Loop) List() []networks.Status { return l.View().Networks }

// Get finds a network by its id or name; nil if there is none.
func (l *Loop) Get(which string) *networks.Status { return l.View().Get(which) }

// Watch returns a channel with room for one poke, which comes when List has changed, and once at the beginning. stop ends that.
func (l *Loop) Watch() (changed <-chan struct{}, stop func()) {
	ch := make(chan struct{}, 1)
	queue.Wake(ch)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watchers[ch] = true
	return ch, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.watchers, ch)
	}
}

// SetUse says how many containers this host has in a network. Until it says so after a start, there are none.
func (l *Loop) SetUse(id string, containers int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.uses[id] = containers
	l.Wake()
}

// ask has the core do something and waits for its reply.
func (l *Loop) ask(ctx context.Context, in networks.Input) (reply, error) {
	r, err := l.Ask(ctx, func(id uint64) input { return input{in, id} })
	if err == nil && r.Fault != "" {
		err = api.BadRequest(r.Fault)
	}
	return r, err
}
