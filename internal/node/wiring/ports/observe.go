package ports

import (
	"context"
	"errors"
	"iter"
	"os"

	"weave.example/weave/runtime"
)

// Observer is the part of a Wiring that shows what happens in containers.
type Observer interface {
	// Sockets creates non-blocking sockets in a target's network namespace.
	Sockets(ctx context.Context, t runtime.Target, kinds []runtime.SocketKind) ([]*os.File, error)
	// Traffic returns what each target has sent and received by its interface.
	Traffic(targets []runtime.Target) ([]runtime.Traffic, error)
}

func (ps *Ports) observer(segment uint16) (Observer, bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	o, ok := ps.wiring(segment).(Observer)
	return o, ok
}

// Traffic yields each port with what its container has sent and received by it. It omits the ports whose counters cannot be read.
func (ps *Ports) Traffic() iter.Seq2[Port, runtime.Traffic] {
	return func(yield func(Port, runtime.Traffic) bool) {
		segments := map[uint16][]Port{}
		for _, p := range ps.All() {
			segments[p.Segment] = append(segments[p.Segment], p)
		}
		for number, list := range segments {
			for i, t := range ps.traffic(number, list) {
				if !yield(list[i], t) {
					return
				}
			}
		}
	}
}

func (ps *Ports) traffic(segment uint16, list []Port) []runtime.Traffic {
	targets := make([]runtime.Target, len(list))
	for i, p := range list {
		targets[i] = p.Target
	}
	ps.mu.Lock() // keeps the segment open
	defer ps.mu.Unlock()
	o, ok := ps.wiring(segment).(Observer)
	if !ok {
		return nil
	}
	counts, err := o.Traffic(targets)
	if err != nil {
		ps.Log.Debug("cannot read the interfaces' counters", "segment", segment, "err", err)
		return nil
	}
	return counts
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
