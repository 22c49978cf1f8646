package ports

import (
	"context"
	"errors"
	"os"

	"weave.example/weave/runtime"
)

// Observer is the part of a Wiring that shows what happens in containers.
type Observer interface {
	// Sockets creates non-blocking sockets in a target's network namespace.
	Sockets(ctx context.Context, t runtime.Target, kinds []runtime.SocketKind) ([]*os.File, error)
}

func (ps *Ports) observer(segment uint16) (Observer, bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	o, ok := ps.wiring(segment).(Observer)
	return o, ok
}

// Sockets creates non-blocking sockets in a port's network namespace, with or without root. They keep the namespace alive, so the caller
// must close them when the container ends. Without root a call starts a process, so one call should ask for all sockets.
func (ps *Ports) Sockets(ctx context.Context, p Port, kinds ...runtime.SocketKind) ([]*os.File, error) {
	o, ok := ps.observer(p.Segment)
	if !ok || p.Unplaced() {
		return nil, errors.New("the container is starting or stopping; try again")
	}
	return o.Sockets(ctx, p.Target, kinds)
}
