package datapath

import "sync/atomic"

const (
	// A conversation is bulk once it exceeds a token bucket of loadBurst bytes that refills by loadRate bytes per millisecond.
	loadBurst = 32 << 10
	loadRate  = 4 << 10
	// loadCalm is how many milliseconds a bulk conversation must stay within that limit to become light again. By then its frames have left
	// the bulk queues, so later frames cannot overtake them.
	loadCalm = 200
	loadMost = 2 * loadBurst
)

// loads classifies conversations as bulk or light. Bulk flows keep the TAP's queue and the receiver's socket full, so light flows get
// queues of their own. Hash collisions and updates lost between workers are harmless.
type loads [1024]struct {
	level atomic.Uint32 // bytes in the leaky bucket
	at    atomic.Uint32 // time of the last update
	bulk  atomic.Uint32 // time of the last overflow
}

// add accounts bytes to the conversation with the given stack.ConversationHash, and reports whether it is bulk. millis must start at
// loadCalm, or unused entries would look as if they had just overflowed.
func (l *loads) add(hash uint32, bytes int, millis uint32) bool {
	c := &l[hash%uint32(len(l))]
	level := int(c.level.Load())
	if at := c.at.Load(); at != millis {
		c.at.Store(millis)
		level = max(level-loadRate*int(min(millis-at, loadCalm)), 0)
	}
	level = min(level+bytes, loadMost)
	c.level.Store(uint32(level))
	if level > loadBurst {
		c.bulk.Store(millis)
		return true
	}
	return millis-c.bulk.Load() < loadCalm
}
