package server

import (
	"sync"
	"time"

	mdns "github.com/miekg/dns"
)

// Bounds of the cache.
const (
	maxCacheBytes = 16 << 20
	maxPositive   = time.Hour
	maxNegative   = 5 * time.Minute // RFC 2308, 5 allows up to three hours
	entryBytes    = 512             // upper bound for an entry's key and bookkeeping
)

// cache stores upstream answers until they expire. When it is full, it evicts the least recently used.
type cache struct {
	mu    sync.Mutex
	kept  lru[question, *upstreamAnswer]
	bytes int
}

func (c *cache) get(k question, now time.Time) *upstreamAnswer {
	c.mu.Lock()
	defer c.mu.Unlock()
	f, ok := c.kept.get(k)
	if ok && !now.Before(f.ends) {
		c.forget(k)
		return nil
	}
	return f
}

// put stores an answer if it is cacheable.
func (c *cache) put(k question, f *upstreamAnswer) {
	if !f.ends.After(f.at) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forget(k)
	c.kept.put(k, f)
	c.bytes += f.weight()
	for c.bytes > maxCacheBytes {
		old, _ := c.kept.evict()
		c.bytes -= old.weight()
	}
}

func (c *cache) forget(k question) {
	if f, ok := c.kept.remove(k); ok {
		c.bytes -= f.weight()
	}
}

// weight returns the memory that a cached answer takes, including its key.
func (f *upstreamAnswer) weight() int { return entryBytes + cap(f.wire) + 2*cap(f.ttls) }

// lifetime returns how long an answer may be cached. For a positive answer that is the lowest TTL. A negative answer uses the zone's SOA
// record (RFC 2308, 5) and is not cached without one.
func lifetime(m *mdns.Msg) time.Duration {
	if m.Truncated || (m.Rcode != mdns.RcodeSuccess && m.Rcode != mdns.RcodeNameError) {
		return 0
	}
	shortest, positive := uint32(maxPositive/time.Second), false
	for _, rr := range m.Answer {
		shortest = min(shortest, rr.Header().Ttl)
		positive = positive || rr.Header().Rrtype == m.Question[0].Qtype || m.Question[0].Qtype == mdns.TypeANY
	}
	if positive && m.Rcode == mdns.RcodeSuccess {
		return time.Duration(shortest) * time.Second
	}
	for _, rr := range m.Ns {
		if soa, ok := rr.(*mdns.SOA); ok {
			ttl := min(shortest, soa.Hdr.Ttl, soa.Minttl, uint32(maxNegative/time.Second))
			return time.Duration(ttl) * time.Second
		}
	}
	return 0
}
