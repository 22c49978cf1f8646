package lab

import (
	"bytes"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Sniffer watches frames and counts those that contain a marker.
type Sniffer struct {
	tap    *Tap
	marker []byte
	except []net.HardwareAddr
	done   chan struct{}

	mu     sync.Mutex
	counts Sniffed
}

// Sniffed holds a Sniffer's counts.
type Sniffed struct {
	Frames, Bytes int
	Marked        int    // frames that contain the marker
	Sample        []byte // the first of them
	Lost          int    // frames that the kernel dropped before they were read
}

// Sniff watches dev, or every link of the namespace when dev is "". Frames from the MACs in except never count as marked.
func (n *NS) Sniff(dev, marker string, except ...net.HardwareAddr) (*Sniffer, error) {
	t, err := n.OpenTap(dev)
	if err != nil {
		return nil, err
	}
	s := &Sniffer{tap: t, marker: []byte(marker), except: except, done: make(chan struct{})}
	go s.run()
	return s, nil
}

func (s *Sniffer) run() {
	defer close(s.done)
	for {
		frame, err := s.tap.Next(time.Time{})
		if errors.Is(err, unix.ENETDOWN) || errors.Is(err, unix.EINTR) {
			continue // a link went down; keep capturing on the others, and on this one when it is back
		}
		if err != nil {
			return
		}
		marked := bytes.Contains(frame, s.marker) && !slices.ContainsFunc(s.except, func(mac net.HardwareAddr) bool {
			return len(frame) >= 12 && bytes.Equal(frame[6:12], mac)
		})
		s.mu.Lock()
		s.counts.Frames++
		s.counts.Bytes += len(frame)
		if marked {
			s.counts.Marked++
			if s.counts.Sample == nil {
				s.counts.Sample = bytes.Clone(frame)
			}
		}
		s.mu.Unlock()
	}
}

// Seen returns the counts so far.
func (s *Sniffer) Seen() Sniffed {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts
}

// Stop ends the capture and returns the final counts.
func (s *Sniffer) Stop() Sniffed {
	lost := 0
	if stats, err := unix.GetsockoptTpacketStats(s.tap.fd, unix.SOL_PACKET, unix.PACKET_STATISTICS); err == nil {
		lost = int(stats.Drops)
	}
	_ = s.tap.Close()
	<-s.done
	got := s.Seen()
	got.Lost = lost
	return got
}
