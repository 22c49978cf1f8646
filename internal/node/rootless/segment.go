package rootless

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/node/datapath"
	"weave.example/weave/stack"
)

// Segment is an isolated network without root: TAP devices in containers, and a TCP/IP stack that serves names to them.
type Segment struct {
	*Wiring
	presence *Presence // nil if names are not served
	port     *datapath.LocalPort
	serve    func(context.Context, *Presence) error
}

// OpenSegment creates a segment. Run calls serve, which must serve names on the stack until its context ends.
func OpenSegment(dp *datapath.Dataplane, number uint16, cfg Config, serve func(context.Context, *Presence) error) (*Segment, error) {
	h, err := newWiring(dp, cfg)
	if err != nil {
		return nil, err
	}
	h.segment = number
	s := &Segment{Wiring: h, serve: serve}
	if !cfg.Names {
		return s, nil
	}
	if s.presence, err = openPresence(cfg, nil); err != nil {
		return nil, err
	}
	s.port = &datapath.LocalPort{Segment: stack.SegmentID(number), Queues: []datapath.TapQueue{s.presence.Port()}}
	if !dp.AddNext(s.port) {
		s.presence.Close()
		return nil, errors.New("no room for one more network")
	}
	h.service = s.presence.service
	return s, nil
}

// Run implements ports.Segment.
func (s *Segment) Run(ctx context.Context) error {
	if s.presence == nil {
		return nil
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.serve(ctx, s.presence) })
	g.Go(func() error { return s.presence.Run(ctx) })
	return g.Wait()
}

// Close implements ports.Segment.
func (s *Segment) Close() { _ = s.Remove() }

// Remove implements ports.Segment.
func (s *Segment) Remove() error {
	if s.presence != nil {
		s.dp.RemoveLocal(s.port.Port)
		s.presence.Close()
	}
	return s.Reset()
}
