package server

import (
	"container/list"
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
	if m.Truncated || !aboutName(m) {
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

// lru is a map that tracks its least recently used key. All operations take constant time. The zero value is empty and ready to use. It is
// not safe for concurrent use.
type lru[K comparable, V any] struct {
	order list.List // of pair[K, V], most recently used first
	at    map[K]*list.Element
}

type pair[K comparable, V any] struct {
	key   K
	value V
}

func (r *lru[K, V]) len() int { return r.order.Len() }

// get returns the value of k and marks k as used.
func (r *lru[K, V]) get(k K) (v V, ok bool) {
	e := r.at[k]
	if e == nil {
		return v, false
	}
	r.order.MoveToFront(e)
	return e.Value.(pair[K, V]).value, true
}

// put adds k, which must not be in the map.
func (r *lru[K, V]) put(k K, v V) {
	if r.at == nil {
		r.at = map[K]*list.Element{}
	}
	r.at[k] = r.order.PushFront(pair[K, V]{k, v})
}

// remove deletes k and returns its value.
func (r *lru[K, V]) remove(k K) (v V, ok bool) {
	e := r.at[k]
	if e == nil {
		return v, false
	}
	delete(r.at, k)
	return r.order.Remove(e).(pair[K, V]).value, true
}

// evict removes the key that was used least recently.
func (r *lru[K, V]) evict() (v V, ok bool) {
	e := r.order.Back()
	if e == nil {
		return v, false
	}
	return r.remove(e.Value.(pair[K, V]).key)
}
