package control

import (
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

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
