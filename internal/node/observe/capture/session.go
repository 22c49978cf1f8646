package capture

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/net/bpf"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/netlink/netns"
)

const (
	checkInterval = 250 * time.Millisecond // for drops, and for namespaces that have ended
	openAttempts  = 4                      // for an interface that appears during a capture
)

// A session is one capture of a Source. Only follow uses its maps.
type session struct {
	request
	source  *Source
	from    peer.Name
	filter  []bpf.RawInstruction
	backlog *backlog
	wake    chan struct{}

	taps    map[place]*tap
	failed  map[place]int // attempts
	opened  int
	readers sync.WaitGroup
}

// A place identifies an interface. The host's own has no namespace.
type place struct {
	namespace runtime.Identity
	link      string
	mac       runtime.MAC
}

// A tap is an interface that is being captured.
type tap struct {
	socket
	index int
}

func (c *session) remote() bool { return c.from != c.source.Self }

// follow captures on the requested interfaces as they come and go. It returns nil when the requested time is over.
func (c *session) follow(ctx context.Context) error {
	defer func() {
		for at := range c.taps {
			c.close(at)
		}
		c.readers.Wait()
	}()
	host := c.source.Label(c.source.Self)
	if err := c.update(ctx, 1); err != nil {
		return err
	}
	c.backlog.announce(api.CaptureEvent{Started: true})
	var over, limit <-chan time.Time
	if c.Duration > 0 {
		over = time.After(c.Duration)
	}
	if c.remote() && (c.Duration == 0 || c.Duration > maxRemoteTime) {
		limit = time.After(maxRemoteTime)
	}
	for tick := time.Tick(checkInterval); ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-over:
			return nil
		case <-limit:
			return fmt.Errorf("%s ends captures from other hosts after an hour; start another, or capture there", host)
		case <-tick:
		case <-c.wake:
		}
		if err := c.source.permit(c.from); err != nil {
			return err
		}
		if err := c.update(ctx, openAttempts); errors.Is(err, errEnded) {
			c.backlog.announce(api.CaptureEvent{Warning: err.Error()})
			return nil
		} else if err != nil {
			return err
		}
	}
}

var errEnded = errors.New("the container has ended or left the network")

// wanted returns the interfaces to capture on.
func (c *session) wanted() map[place]ports.Port {
	s, all := c.source, map[place]ports.Port{}
	list := s.Ports.Of(c.Container)
	if c.Container == "" {
		list = s.Ports.All()
	}
	for _, p := range slices.DeleteFunc(list, func(p ports.Port) bool { return p.Unplaced() || s.Bridge != nil && abandoned(p.Target) }) {
		all[place{p.Target.ID, p.Name(), p.MAC}] = p
	}
	if c.Container == "" && s.Bridge != nil {
		if mac, addresses, _ := s.Bridge.Exposed(); len(addresses) > 0 {
			all[place{link: s.Bridge.Name(), mac: mac}] = ports.Port{}
		}
	}
	return all
}

// abandoned reports whether a namespace has lost its name or its processes. With root, a port ends when its namespace does, and an open
// socket would prevent that.
func abandoned(t runtime.Target) bool {
	if t.Kind == runtime.ByPID {
		return netlink.Deserted(t)
	}
	id, err := netns.Stat(t.Path)
	return err != nil || id != t.ID
}

// update counts the kernel's drops, closes the interfaces that have gone, and opens new ones. It gives up on one after some attempts.
func (c *session) update(ctx context.Context, attempts int) error {
	wanted := c.wanted()
	for at, t := range c.taps {
		if _, ok := wanted[at]; !c.count(t) || !ok {
			c.close(at)
		}
	}
	if c.Container != "" && len(wanted) == 0 {
		return errEnded
	}
	host := c.source.Label(c.source.Self)
	for at, p := range wanted {
		if c.taps[at] != nil || c.failed[at] >= attempts {
			continue
		}
		if c.opened+len(c.failed) >= maxInterfaces {
			return fmt.Errorf("%s ends a capture after %d interfaces; start another", host, maxInterfaces)
		}
		err := c.open(ctx, at, p)
		if err == nil || errors.Is(err, netlink.ErrNoTarget) && c.Container == "" {
			continue
		}
		if c.failed[at]++; c.failed[at] < attempts {
			continue
		}
		c.failed[at], err = openAttempts, fmt.Errorf("%s cannot capture on %s of %s: %w", host, at.link, p.Target, err)
		if c.Container != "" && c.opened == 0 {
			return err
		}
		c.backlog.announce(api.CaptureEvent{Warning: err.Error()})
	}
	return nil
}

// open starts to capture on an interface.
func (c *session) open(ctx context.Context, at place, p ports.Port) (err error) {
	about, own := &api.CapturedInterface{Index: c.opened, Segment: p.Segment, MAC: at.mac, Link: at.link}, at.namespace.IsZero()
	var files []*os.File
	if own {
		files, err = c.source.Bridge.Sockets(ctx, runtime.Target{Path: "/proc/self/ns/net"}, []runtime.SocketKind{packetSocket})
	} else {
		about.ID = p.OwnerID()
		files, err = c.source.Ports.Sockets(ctx, p, packetSocket)
	}
	if err != nil {
		return err
	}
	s, err := bind(files[0], at.link, c.filter)
	if err != nil {
		return err
	}
	t := &tap{s, c.opened}
	c.taps[at] = t
	c.opened++
	c.backlog.announce(api.CaptureEvent{Opened: about})
	c.readers.Go(func() {
		defer t.file.Close() // waits for the kernel, so each socket has its own goroutine for it
		t.receive(c.Snaplen, func(p *api.CapturedPacket, foreign bool) {
			if p.Interface = t.index; !own || !foreign { // a promiscuous bridge shows what it forwards
				c.backlog.add(p)
			}
		})
		c.count(t)
	})
	return nil
}

// count records the kernel's drops, and reports whether the interface still exists.
func (c *session) count(t *tap) bool {
	dropped, bound := t.check()
	if dropped > 0 {
		c.backlog.drop(t.index, dropped)
	}
	return bound
}

func (c *session) close(at place) {
	t := c.taps[at]
	delete(c.taps, at)
	t.stop()
	c.backlog.announce(api.CaptureEvent{Closed: &t.index})
}
