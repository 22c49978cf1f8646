package session

import (
	"maps"
	"net/netip"
	"time"
)

// limiter is a token bucket per source address: 20 handshake messages a second with a burst of 5, as in wireguard-go's ratelimiter. That
// package reads the wall clock and starts a goroutine, which a pure core must not. The limiter applies only under load, and only to sources
// with a valid cookie.
type limiter struct {
	buckets map[netip.Addr]bucket
}

type bucket struct {
	tokens int64 // nanoseconds of credit
	at     stamp
}

const (
	limiterCost  = int64(time.Second) / 20
	limiterFull  = 5 * limiterCost
	limiterBound = 4096 // tracked sources; new ones are rejected while the table is full
	hostBitsIPv6 = 64   // one IPv6 customer can use a whole /64
)

func (l *limiter) allow(a netip.Addr, now stamp) bool {
	a = a.Unmap()
	if a.Is6() {
		if p, err := a.WithZone("").Prefix(128 - hostBitsIPv6); err == nil {
			a = p.Addr()
		}
	}
	b, ok := l.buckets[a]
	if !ok {
		if len(l.buckets) >= limiterBound && !l.sweep(now) {
			return false
		}
		b = bucket{tokens: limiterFull, at: now}
	}
	b.tokens = min(limiterFull, b.tokens+now-b.at)
	b.at = now
	allowed := b.tokens >= limiterCost
	if allowed {
		b.tokens -= limiterCost
	}
	if l.buckets == nil {
		l.buckets = make(map[netip.Addr]bucket)
	}
	l.buckets[a] = b
	return allowed
}

// sweep forgets the sources whose bucket is full again, and reports whether the table has room.
func (l *limiter) sweep(now stamp) bool {
	maps.DeleteFunc(l.buckets, func(_ netip.Addr, b bucket) bool { return b.tokens+now-b.at >= limiterFull })
	return len(l.buckets) < limiterBound
}
