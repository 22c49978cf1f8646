package datapath

import "time"

const (
	// The kernel's send queue is sampled after at least lookBytes and lookEvery.
	lookBytes = 64 << 10
	lookEvery = time.Millisecond
	// The link counts as the bottleneck once standLooks consecutive samples show a queueing delay above standLimit.
	standLimit = 1500 * time.Microsecond
	standLooks = 3
)

// uplink detects a standing queue in the kernel, which means that the host's own link is the bottleneck.
type uplink struct {
	sent   int           // bytes since the last sample
	looked time.Duration // time of the last sample
	queued int           // bytes in the kernel's queue at the last sample
	stands int           // consecutive samples that found a standing queue
}

// due records sent bytes and reports whether a sample is due.
func (u *uplink) due(bytes int) bool {
	u.sent += bytes
	return u.sent >= lookBytes
}

// look records a sample of the kernel's queue. If the link is the bottleneck, it returns the link's rate in bytes per second, and otherwise
// 0.
func (u *uplink) look(now time.Duration, queued int) (rate float64) {
	left, passed := max(u.sent+u.queued-queued, 1), now-u.looked
	rate = float64(left) / passed.Seconds()
	u.sent, u.looked, u.queued = 0, now, queued
	if float64(queued) < rate*standLimit.Seconds() {
		u.stands = 0
		return 0
	}
	if u.stands++; u.stands < standLooks {
		return 0
	}
	u.stands = 0
	return rate
}

const (
	// paceEvery is how long a worker sleeps while packets wait for the host's link.
	paceEvery = 500 * time.Microsecond
	// leastBudget is a datagram or two.
	leastBudget = 4 << 10
	mostBudget  = 4 << 20
)

// budget limits the bytes in the kernel's queue. It seeks the smallest limit that keeps the link busy until the worker's next turn.
type budget struct {
	bytes   int
	waited  bool          // packets were held back since the last call to room
	lowered time.Duration // when it was last lowered
}

// room adjusts the limit to the current queue length, and returns how many more bytes may be sent.
func (b *budget) room(now time.Duration, queued int) int {
	switch {
	case !b.waited:
	case queued == 0: // the link went idle
		b.bytes = min(2*b.bytes, mostBudget)
	case queued > b.bytes/2 && now-b.lowered >= paceEvery:
		b.bytes, b.lowered = max(b.bytes-b.bytes/64-1, leastBudget), now
	}
	b.waited = false
	return b.bytes - queued
}
