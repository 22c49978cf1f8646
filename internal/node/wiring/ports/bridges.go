package ports

import (
	"errors"
	"fmt"
	"slices"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack"
	"weave.example/weave/tun"
)

// Bridges is the Opener for a daemon that runs as root. Each segment is a bridge in its own namespace.
type Bridges struct {
	Host *netlink.Host
	Data *datapath.Dataplane
	Tap  tun.Config // template for each segment's TAP
}

// Bridged is a segment with a bridge.
type Bridged struct {
	*netlink.Host
	of     *Bridges
	number uint16
	tap    *tun.Device
	port   *datapath.LocalPort
}

// Left implements Opener.
func (b *Bridges) Left() ([]uint16, error) { return b.Host.SegmentsLeft() }

// Drop implements Opener.
func (b *Bridges) Drop(number uint16) error { return b.Host.RemoveSegment(number) }

// Open implements Opener. It adopts what an earlier daemon left of the segment.
func (b *Bridges) Open(number uint16) (Segment, error) {
	left, err := b.Host.SegmentsLeft()
	if err != nil {
		return nil, err
	}
	host, err := b.Host.OpenSegment(number)
	if err != nil {
		return nil, err
	}
	s := &Bridged{Host: host, of: b, number: number}
	if err := s.openUplink(); err != nil {
		if s.tap != nil {
			err = errors.Join(err, s.tap.Close())
		}
		if slices.Contains(left, number) { // it may have containers
			b.Host.CloseSegment(number)
			return nil, err
		}
		return nil, errors.Join(err, b.Host.RemoveSegment(number))
	}
	return s, nil
}

// openUplink creates the TAP that carries the segment's frames to and from other hosts.
func (s *Bridged) openUplink() (err error) {
	cfg := s.of.Tap
	cfg.Namespace, cfg.MTU, cfg.LeaveDown = s.Namespace(), s.MTU(), true
	if s.tap, err = tun.Open(cfg); err != nil {
		return err
	}
	if err := s.AddUplink(s.tap.Name()); err != nil {
		return err
	}
	s.port = &datapath.LocalPort{Segment: stack.SegmentID(s.number)}
	if path := s.Path(); path != nil {
		s.port.Tunnel = path
	}
	for _, q := range s.tap.Queues() {
		s.port.Queues = append(s.port.Queues, q)
	}
	if !s.of.Data.AddNext(s.port) {
		return fmt.Errorf("this host is in %d networks already, which is the limit", datapath.LastLocalPort-1)
	}
	return nil
}

// Pass implements Segment.
func (s *Bridged) Pass(t runtime.Target, to uint16) error { return s.PassPort(t.HostPort(), to) }

// Close implements Segment. It closes the TAP and leaves the bridge.
func (s *Bridged) Close() {
	s.of.Data.RemoveLocal(s.port.Port)
	_ = s.tap.Close()
	s.of.Host.CloseSegment(s.number)
}

// Remove implements Segment.
func (s *Bridged) Remove() error {
	s.of.Data.RemoveLocal(s.port.Port)
	return errors.Join(s.tap.Close(), s.of.Host.RemoveSegment(s.number))
}
