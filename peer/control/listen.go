package control

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"weave.example/weave/internal/util/wait"
)

// acceptFrom accepts connections until l is closed. Only open handshakes and the rate of new handshakes per source are limited, so a
// connection that closes without sending anything, such as a health check, uses up no turn.
func (t *Transport) acceptFrom(ctx context.Context, l *net.TCPListener) {
	for {
		tcp, err := l.AcceptTCP()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // probably out of file descriptors; some may be freed soon
			if !wait.Sleep(ctx, t.limits.Interval) {
				return
			}
			continue
		}
		// Goroutines start in any order, so only this loop knows which connection is the oldest.
		if old := t.half.add(tcp, remoteOf(tcp).Addr()); old != nil {
			t.count.evicted.Add(1)
			_ = old.Close()
		}
		t.spawn(func() { t.incoming(ctx, tcp) })
	}
}

// admit waits until the rate limit of the source allows another handshake.
func (t *Transport) admit(ctx context.Context, from netip.Addr) error {
	delay, err := t.sources.take(time.Now(), from)
	if err == nil && !wait.Sleep(ctx, delay) {
		err = ctx.Err()
	}
	return err
}

// incoming performs the handshake on a connection in t.half, and serves it.
func (t *Transport) incoming(ctx context.Context, tcp *net.TCPConn) {
	remote := remoteOf(tcp)
	s, err := t.runHandshake(ctx, tcp, preface{}, [32]byte{}, t.ring.Load())
	t.half.remove(tcp)
	if err != nil {
		t.cfg.Log.Debug("incoming connection refused", "remote", remote, "reason", err)
	}
	switch {
	case err == nil && s.invited:
		t.sendGrant(tcp, s)
	case err == nil:
		t.serve(tcp, "", s)
	case errors.Is(err, errBusySource):
		t.count.limited.Add(1)
		_ = tcp.Close()
	case isPeer(err):
		t.count.refused.Add(1)
		t.emit(Refused{Remote: remote, Err: err})
		t.closeGently(tcp)
	default:
		t.count.garbage.Add(1)
		_ = tcp.Close()
	}
}

// isPeer reports whether a failed handshake was with a weave peer.
func isPeer(err error) bool {
	var op *net.OpError // includes time-outs and resets
	var foreign *ForeignError
	return !errors.As(err, &foreign) && !errors.As(err, &op) && !errors.Is(err, net.ErrClosed)
}

const (
	maxSources = 4096            // that have their own bucket
	maxQueued  = 5 * time.Second // longest wait of a handshake for its turn
)

var errBusySource = errors.New("too many handshakes from this address at a time")

// sourceLimiter limits the rate of handshakes per source, so that a source that dials constantly delays only itself. A source is an IPv4
// address or an IPv6 /64.
type sourceLimiter struct {
	every time.Duration
	burst int

	mu      sync.Mutex
	buckets map[netip.Prefix]*rate.Limiter
	rest    *rate.Limiter // shared by the sources that found the table full
}

func newSourceLimiter(burst int, every time.Duration) *sourceLimiter {
	l := &sourceLimiter{every: every, burst: burst, buckets: map[netip.Prefix]*rate.Limiter{}}
	l.rest = l.bucket()
	return l
}

func (l *sourceLimiter) bucket() *rate.Limiter { return rate.NewLimiter(rate.Every(l.every), l.burst) }

// take returns how long a handshake from addr must wait, or an error if the wait would exceed maxQueued.
func (l *sourceLimiter) take(now time.Time, addr netip.Addr) (time.Duration, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.of(now, sourceOf(addr)).ReserveN(now, 1)
	if d := r.DelayFrom(now); d <= maxQueued {
		return d, nil
	}
	r.CancelAt(now)
	return 0, errBusySource
}

func (l *sourceLimiter) of(now time.Time, source netip.Prefix) *rate.Limiter {
	if b := l.buckets[source]; b != nil {
		return b
	}
	if len(l.buckets) >= maxSources { // a full bucket is equivalent to a new one
		maps.DeleteFunc(l.buckets, func(_ netip.Prefix, b *rate.Limiter) bool { return b.TokensAt(now) >= float64(l.burst) })
	}
	if len(l.buckets) >= maxSources {
		return l.rest
	}
	b := l.bucket()
	l.buckets[source] = b
	return b
}

func sourceOf(addr netip.Addr) netip.Prefix {
	addr = addr.Unmap().WithZone("")
	bits := addr.BitLen()
	if addr.Is6() {
		bits = 64
	}
	p, _ := addr.Prefix(bits) // fails only for a length out of range
	return p
}

// halfOpen holds the incoming connections whose handshake is not complete. At the limit it evicts the oldest connection of the source that
// has the most. An honest handshake takes only a few round trips, so an old one is probably just occupying a slot.
type halfOpen struct {
	mu    sync.Mutex
	limit int
	conns []halfOpenConn // oldest first
}

type halfOpenConn struct {
	net.Conn
	source netip.Prefix
}

// add adds c and returns the connection to evict, if any.
func (h *halfOpen) add(c net.Conn, from netip.Addr) net.Conn {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.conns = append(h.conns, halfOpenConn{c, sourceOf(from)})
	if len(h.conns) <= h.limit {
		return nil
	}
	count := map[netip.Prefix]int{}
	most := 0
	for _, o := range h.conns {
		count[o.source]++
		most = max(most, count[o.source])
	}
	i := slices.IndexFunc(h.conns, func(o halfOpenConn) bool { return count[o.source] == most })
	oldest := h.conns[i].Conn
	h.conns = slices.Delete(h.conns, i, i+1)
	return oldest
}

func (h *halfOpen) remove(c net.Conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.conns = slices.DeleteFunc(h.conns, func(o halfOpenConn) bool { return o.Conn == c })
}
