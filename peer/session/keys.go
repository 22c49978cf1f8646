package session

import (
	"sync"
	"sync/atomic"
	"time"
)

// Keys is the data plane's view of one peer: its keypairs and when they were last used. Its Machine keeps it up to date. The data plane
// only reads it, without a lock, and confirms a keypair by opening a message.
//
//	           we finish a handshake as initiator
//	    ┌───────────────────────────────────────────────┐
//	    ▼                                               │
//	current ──(a newer one came)──► previous ──► retired, zeroed
//	    ▲                                               ▲
//	    │ first message opened                          │ a newer one came, or too old
//	  next ─────────────────────────────────────────────┘
//	    ▲
//	    └ we answer a handshake as responder
//
// Only current seals; any of the three may open a message.
type Keys struct {
	clock   *Clock
	stdAES  bool // see Config
	current atomic.Pointer[Keypair]
	prior   atomic.Pointer[Keypair]
	next    atomic.Pointer[Keypair]

	mu      sync.Mutex // guards retired and changes to the three keypairs
	retired []*Keypair // replaced keypairs for the Machine to zero; bounded, as it collects them after each install

	_        [64]byte // written when sending
	lastSent atomic.Int64
	awaiting atomic.Int64 // since when sent data has had no reply

	_            [64]byte // written when receiving
	lastReceived atomic.Int64
	owed         atomic.Int64 // since when received data has had no reply
}

// Sending returns the keypair to seal with. If it returns nil, there is no usable one and the caller should send the Machine a Want.
func (s *Keys) Sending() *Keypair {
	if k := s.current.Load(); k != nil && k.usable() {
		return k
	}
	return nil
}

// Current returns the current keypair, or nil. Unlike Sending, it also returns one that has expired.
func (s *Keys) Current() *Keypair { return s.current.Load() }

// sent records that an authenticated message was sent. data is false for keepalives and handshakes.
func (s *Keys) sent(now stamp, data bool) {
	if s.lastSent.Load() != now {
		s.lastSent.Store(now)
	}
	if s.owed.Load() != 0 {
		s.owed.Store(0)
	}
	if data && s.awaiting.Load() == 0 {
		s.awaiting.Store(now)
	}
}

// received records that an authenticated message arrived.
func (s *Keys) received(now stamp, data bool) {
	if s.lastReceived.Load() != now {
		s.lastReceived.Store(now)
	}
	if s.awaiting.Load() != 0 {
		s.awaiting.Store(0)
	}
	if data && s.owed.Load() == 0 {
		s.owed.Store(now)
	}
}

// promote makes a responder's keypair current. Several goroutines may call it at once. All return only after the promotion, so each of them
// can reply with the new keypair.
func (s *Keys) promote(k *Keypair) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next.Load() == k {
		s.retire(s.prior.Load())
		s.prior.Store(s.current.Load())
		k.confirmed.Store(true)
		s.current.Store(k)
		s.next.Store(nil)
	}
	k.confirmed.Store(true)
}

// install adds a new keypair. An initiator's becomes current at once; a responder's waits as next.
func (s *Keys) install(k *Keypair) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := s.next.Load()
	if !k.id.initiator {
		s.retire(next)
		s.next.Store(k)
		return
	}
	s.retire(s.prior.Load())
	if next == nil {
		s.prior.Store(s.current.Load())
	} else { // both ends initiated at once, and the peer will send with the unconfirmed keypair
		s.retire(s.current.Load())
		s.prior.Store(next)
		s.next.Store(nil)
	}
	s.current.Store(k)
}

// collect removes the keypairs for which dead returns true, and returns them with those that were replaced earlier.
func (s *Keys) collect(dead func(*Keypair) bool) []*Keypair {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, slot := range [...]*atomic.Pointer[Keypair]{&s.current, &s.prior, &s.next} {
		if k := slot.Load(); k != nil && dead(k) {
			s.retire(k)
			slot.Store(nil)
		}
	}
	out := s.retired
	s.retired = nil
	return out
}

func (s *Keys) retire(k *Keypair) {
	if k != nil {
		s.retired = append(s.retired, k)
	}
}

// stamp is a time in nanoseconds since just before the Clock's start. 0 means never.
type stamp = int64

// Clock is the coarse clock of the hot path. It costs one atomic load per message instead of reading the system clock. The driver advances
// it before each batch (or about every 100 ms), and every Step advances it. It never goes back, and is safe for concurrent use.
type Clock struct {
	start time.Time
	now   atomic.Int64
}

// NewClock returns a clock that starts at start. Pass time.Now(), whose monotonic reading makes the clock immune to changes of the wall
// clock.
func NewClock(start time.Time) *Clock {
	c := &Clock{start: start.Add(-1)}
	c.now.Store(1)
	return c
}

// Advance moves the clock forward to now. An earlier time has no effect.
func (c *Clock) Advance(now time.Time) {
	next := int64(now.Sub(c.start))
	for {
		old := c.now.Load()
		if next <= old || c.now.CompareAndSwap(old, next) {
			return
		}
	}
}

func (c *Clock) stamp() stamp { return c.now.Load() }

func (c *Clock) time(at stamp) time.Time { return c.start.Add(time.Duration(at)) }
