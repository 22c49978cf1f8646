package networks

import (
	"context"
	"errors"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/queue"
	"weave.example/weave/runtime/networks"
)

// Create creates a network on all hosts, or joins the one with the same name if that has all requested properties. If ctx ends first, a
// network that was just created is removed again.
func (l *Loop) Create(ctx context.Context, c networks.Create) (n networks.Network, joined bool, err error) {
	r, err := l.ask(ctx, c)
	if err == nil && r.creates && ctx.Err() != nil { // the caller has given up
		err = errors.Join(ctx.Err(), l.Remove(context.WithoutCancel(ctx), r.Network.ID))
	}
	if err != nil {
		return n, false, err
	}
	return r.Network, r.Joined, nil
}

// Remove removes a network on all hosts. It fails while any host has containers in it.
func (l *Loop) Remove(ctx context.Context, id string) error {
	_, err := l.ask(ctx, networks.Remove{ID: id})
	return err
}

// List returns all networks, the oldest first.
func (l *Loop) List() []networks.Status { return l.View().Networks }

// Get returns the network with this ID or name, or nil.
func (l *Loop) Get(which string) *networks.Status { return l.View().Get(which) }

// Watch returns a channel that is signalled once at the start and whenever List changes. Signals are coalesced. stop ends them.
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

// SetUse sets the number of containers that this host has in a network. After a start the number is zero.
func (l *Loop) SetUse(id string, containers int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.uses[id] = containers
	l.Wake()
}

// ask passes a request to the core and waits for the reply.
func (l *Loop) ask(ctx context.Context, in networks.Input) (reply, error) {
	r, err := l.Ask(ctx, func(id uint64) input { return input{in, id} })
	if err == nil && r.Fault != "" {
		err = api.BadRequest(r.Fault)
	}
	return r, err
}
