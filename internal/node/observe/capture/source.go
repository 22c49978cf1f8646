package capture

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/net/bpf"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/pcap/pcapfilter"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/netlink"
)

// Method is the name of the call that Source.Serve handles.
const Method = "capture"

// Limits of a capturing host.
const (
	maxLocal      = 16 // captures at once from its own control socket
	maxRemote     = 4  // captures at once from all other hosts
	maxRemoteTime = time.Hour
	maxRemoteSize = 1e9  // bytes of frames
	maxInterfaces = 4096 // in one capture, including those that have ended
)

// request is what a Collector asks of a Source.
type request struct {
	Container string // an owner ID; "" is the whole host
	Filter    string
	Names     map[string][]netip.Addr // the addresses of the names in Filter
	Snaplen   int
	Duration  time.Duration // 0: no limit
}

// compile checks the request and returns its filter.
func (r request) compile(resolve pcapfilter.Resolver) ([]bpf.RawInstruction, error) {
	if r.Snaplen < 1 || r.Snaplen > api.MaxSnaplen || r.Duration < 0 {
		return nil, fmt.Errorf("a capture needs a snaplen of at most %d bytes, and a time that is not negative", api.MaxSnaplen)
	}
	program, err := pcapfilter.Compile(r.Filter, uint32(r.Snaplen), resolve)
	if err != nil {
		return nil, fmt.Errorf("invalid filter: %w\n'weave help capture' shows the syntax", err)
	}
	return bpf.Assemble(program)
}

// Source captures on this host.
type Source struct {
	Self   peer.Name
	Label  func(peer.Name) string // returns the name by which users know a host
	NameOf func(id string) string // returns an engine's name for a container, or ""
	Ports  *ports.Ports
	Bridge *netlink.Host // nil without root
	Log    *slog.Logger
	Always bool // other hosts may capture, until Allow is called

	mu      sync.Mutex
	until   time.Time // of the permission that Allow gave
	running map[*session]bool
}

// Allow lets other hosts capture for a time from now. Their captures end with the permission.
func (s *Source) Allow(d time.Duration) {
	s.Log.Info("other hosts may capture here for the given time", "time", d)
	s.mu.Lock()
	s.Always, s.until = false, time.Now().Add(d)
	s.mu.Unlock()
	s.Wake()
}

// permit returns an error unless a host may capture now.
func (s *Source) permit(from peer.Name) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if from == s.Self || s.Always || time.Now().Before(s.until) {
		return nil
	}
	return fmt.Errorf("%s does not allow captures from other hosts; run 'weave capture --allow 1h' there, or launch it with --allow-capture", s.Label(s.Self))
}

// Wake tells the running captures that ports have changed. It does not block.
func (s *Source) Wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.running {
		queue.Wake(c.wake)
	}
}

// admit registers a capture, unless too many run. The caller must call leave.
func (s *Source) admit(c *session) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	alike, most := 0, maxLocal
	if c.remote() {
		most = maxRemote
	}
	for other := range s.running {
		if other.remote() == c.remote() {
			alike++
		}
	}
	if alike >= most {
		return fmt.Errorf("%s runs %d captures for other hosts already; end one, 'weave log' there lists them", s.Label(s.Self), most)
	}
	if s.running == nil {
		s.running = map[*session]bool{}
	}
	s.running[c] = true
	return nil
}

func (s *Source) leave(c *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.running, c)
}

// Serve is the calls.Handler of Method. Its reply is a stream of api.CaptureEvent.
func (s *Source) Serve(ctx context.Context, from peer.Name, text []byte, reply io.Writer) error {
	log := s.Log.With("by", s.Label(from), "peer", from)
	c, err := s.accept(from, text)
	if err != nil {
		log.Info("a capture is refused", "err", err)
		return err
	}
	defer s.leave(c)
	target := cmp.Or(limited(c.Container), "all")
	for _, p := range s.Ports.Of(c.Container) {
		target = cmp.Or(s.NameOf(p.ID), p.Target.Text)
	}
	log = log.With("container", target)
	log.Info("a capture starts", "filter", c.Filter, "snaplen", c.Snaplen, "time", c.Duration)

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	followed := make(chan error, 1)
	go func() {
		defer c.backlog.close()
		followed <- c.follow(ctx)
	}()
	packets, size := 0, 0
	err = c.backlog.drain(ctx, func(events []api.CaptureEvent) error {
		if c.remote() && size >= maxRemoteSize {
			return fmt.Errorf("%s ends captures from other hosts after 1 GB; capture there, or use a filter", s.Label(s.Self))
		}
		for _, e := range events {
			if e.Packet != nil {
				packets, size = packets+1, size+len(e.Packet.Data)
			}
		}
		return api.WriteCaptureEvents(reply, events...)
	})
	cancel()
	err = cmp.Or(err, <-followed)
	log.Info("a capture has ended", "packets", packets, "bytes", size)
	if errors.Is(err, context.Canceled) { // the caller reads this only if the daemon stops
		return fmt.Errorf("weave has stopped on %s", s.Label(s.Self))
	}
	return err
}

// accept checks a request and registers its capture.
func (s *Source) accept(from peer.Name, text []byte) (*session, error) {
	if err := s.permit(from); err != nil {
		return nil, err
	}
	c := &session{source: s, from: from, backlog: newBacklog(0), wake: make(chan struct{}, 1), taps: map[place]*tap{}, failed: map[place]int{}}
	err := json.Unmarshal(text, &c.request)
	if err == nil {
		c.filter, err = c.compile(func(name string) ([]netip.Addr, error) { return c.Names[name], nil })
	}
	if err != nil {
		return nil, fmt.Errorf("%s cannot use the request: %w", s.Label(s.Self), err)
	}
	return c, s.admit(c)
}
