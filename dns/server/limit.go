package server

import (
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// Per-client limits, in queries per second and burst size. Clients on the host itself are not limited.
const (
	localRate     = 50_000
	localBurst    = 50_000
	upstreamRate  = 500
	upstreamBurst = 1000
	maxClients    = 8192 // number of clients tracked
)

// limiter limits the query rate of each client address. It does not group IPv6 addresses by /64, because all containers of a network share
// one.
type limiter struct {
	mu      sync.Mutex
	clients lru[netip.Addr, client]
}

type client struct{ locals, upstreams *rate.Limiter }

// find returns the state of a client. If the table is full, it evicts the least recently seen client.
func (l *limiter) find(a netip.Addr) client {
	c, ok := l.clients.get(a)
	if ok {
		return c
	}
	if l.clients.len() >= maxClients {
		l.clients.evict()
	}
	c = client{rate.NewLimiter(localRate, localBurst), rate.NewLimiter(upstreamRate, upstreamBurst)}
	l.clients.put(a, c)
	return c
}

// local reports whether a client may send another query.
func (l *limiter) local(a netip.Addr) bool { return ownHost(a) || l.localAt(a, time.Now()) }

func (l *limiter) localAt(a netip.Addr, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.find(a).locals.AllowN(now, 1)
}

// upstream reports whether another query of a client may be forwarded.
func (l *limiter) upstream(a netip.Addr) bool { return ownHost(a) || l.upstreamAt(a, time.Now()) }

func (l *limiter) upstreamAt(a netip.Addr, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.find(a).upstreams.AllowN(now, 1)
}

func ownHost(a netip.Addr) bool { return a.IsLoopback() || !a.IsValid() }

// Limits on the queries that wait for upstream servers.
const (
	maxWaiting       = 4096
	maxWaitingClient = 256 // per client, unless it is on the host itself
)

// waitSlots counts the queries that wait for upstream servers, so that one client with unanswered queries cannot starve the others.
type waitSlots struct {
	mu    sync.Mutex
	total int
	held  map[netip.Addr]int
}

// take reserves a slot and reports whether one was free. give releases it.
func (p *waitSlots) take(a netip.Addr) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.total >= maxWaiting || (p.held[a] >= maxWaitingClient && !ownHost(a)) {
		return false
	}
	if p.held == nil {
		p.held = map[netip.Addr]int{}
	}
	p.total++
	p.held[a]++
	return true
}

func (p *waitSlots) give(a netip.Addr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.total--
	if p.held[a]--; p.held[a] == 0 {
		delete(p.held, a)
	}
}
