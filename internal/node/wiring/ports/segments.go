package ports

import (
	"context"
	"errors"
	"time"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
)

// linger is how long a segment stays after its last port.
const linger = 15 * time.Second

// Segment is the Wiring of a segment that is created on demand.
type Segment interface {
	Wiring
	// Pass gives an interface to another open segment. The interface is cut off until that segment's Attach.
	Pass(t runtime.Target, to uint16) error
	// Close releases this process's resources and leaves the segment in the kernel. Remove removes it from the kernel too.
	Close()
	Remove() error
}

// Opener opens segments.
type Opener interface {
	Open(number uint16) (Segment, error)
	// Left lists the segments that an earlier daemon left. Drop removes one of them.
	Left() ([]uint16, error)
	Drop(number uint16) error
}

// segment is an open segment.
type segment struct {
	Segment
	holds   int       // see Hold
	used    time.Time // when it was last seen with a port or a hold
	stop    context.CancelFunc
	stopped chan struct{}
}

// wiring returns the Wiring of a segment, or nil if the segment is not open.
func (ps *Ports) wiring(number uint16) Wiring {
	if number == 0 {
		return ps.Default
	}
	if s := ps.segments[number]; s != nil {
		return s.Segment
	}
	return nil
}

// openSegment returns the Wiring of a segment, which it opens if necessary.
func (ps *Ports) openSegment(number uint16) (Wiring, error) {
	if w := ps.wiring(number); w != nil {
		return w, nil
	}
	opened, err := ps.Segments.Open(number)
	if err != nil {
		return nil, err
	}
	s := &segment{Segment: opened, used: time.Now()}
	ps.segments[number] = s
	ps.serve(s, number)
	return opened, nil
}

// Hold opens a segment other than 0 for a member that is no container, and keeps it open until release is called once. With root, the
// segment has the methods of its *netlink.Host.
func (ps *Ports) Hold(number uint16) (_ Segment, release func(), err error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if _, err := ps.openSegment(number); err != nil {
		return nil, nil, err
	}
	s := ps.segments[number]
	s.holds++
	return s.Segment, func() {
		ps.mu.Lock()
		defer ps.mu.Unlock()
		s.holds--
	}, nil
}

// dropOthers removes the segments of an earlier daemon that have no port.
func (ps *Ports) dropOthers(wanted map[uint16][]runtime.Attachment) error {
	left, err := ps.Segments.Left()
	errs := []error{err}
	for _, number := range left {
		if _, is := wanted[number]; !is && ps.segments[number] == nil {
			errs = append(errs, ps.Segments.Drop(number))
		}
	}
	return errors.Join(errs...)
}

// serve starts a segment's name server. It does nothing before Run.
func (ps *Ports) serve(s *segment, number uint16) {
	if ps.run == nil || s.stop != nil {
		return
	}
	ctx, stop := context.WithCancel(ps.run)
	s.stop, s.stopped = stop, make(chan struct{})
	go func() {
		defer close(s.stopped)
		const text = "weave no longer serves a network; its containers may not resolve names until you restart weave"
		if err := ps.server(ctx, number, s.Segment); err != nil && ctx.Err() == nil {
			failure.Note(ps.Log, err, text, "segment", number)
			<-ctx.Done()
			failure.Note(ps.Log, nil, text, "segment", number)
		}
	}()
}

// end stops the segment's name server and waits for it.
func (s *segment) end() {
	if s.stop != nil {
		s.stop()
		<-s.stopped
	}
}

// A Server serves names in a segment until ctx ends.
type Server func(ctx context.Context, number uint16, s Segment) error

// Run runs a server in each open segment until ctx ends.
func (ps *Ports) Run(ctx context.Context, server Server) error {
	ps.mu.Lock()
	ps.run = ctx
	ps.server = server
	for number, s := range ps.segments {
		ps.serve(s, number)
	}
	ps.mu.Unlock()
	<-ctx.Done()
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, s := range ps.segments {
		s.end()
	}
	return nil
}

// removeIdle removes the segments that have had no port and no hold for the time linger.
func (ps *Ports) removeIdle(now time.Time) {
	for number, s := range ps.segments {
		if ps.count[number] > 0 || s.holds > 0 {
			s.used = now
		}
		if now.Sub(s.used) < linger {
			continue
		}
		ps.removeSegment(number)
	}
}

func (ps *Ports) removeSegment(number uint16) {
	s := ps.segments[number]
	s.end()
	delete(ps.segments, number)
	if err := s.Remove(); err != nil {
		ps.Log.Warn("cannot remove a segment", "segment", number, "err", err)
	}
}

// RemoveSegments removes the open segments with their interfaces, for a reset.
func (ps *Ports) RemoveSegments() {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for number := range ps.segments {
		ps.removeSegment(number)
	}
}

// Close releases this process's resources. The interfaces stay in the kernel.
func (ps *Ports) Close() {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, s := range ps.segments {
		s.end()
		s.Segment.Close()
	}
	clear(ps.segments)
}
