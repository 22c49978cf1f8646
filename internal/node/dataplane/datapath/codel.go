package datapath

import (
	"math"
	"time"
)

const (
	// CoDel starts dropping when the queueing delay has stayed above codelTarget for codelInterval (RFC 8289, section 4.2).
	codelTarget   = 5 * time.Millisecond
	codelInterval = 100 * time.Millisecond
)

// codel decides from the queueing delay which packets to drop, so that TCP slows down (RFC 8289). Times are relative to any fixed instant.
type codel struct {
	late     time.Duration // when the delay will have been above target for an interval; 0 if it is below
	next     time.Duration // time of the next drop
	dropping bool
	count    int // drops since dropping began
	before   int // value of count when dropping began
}

// drops reports whether to drop a packet that waited this long. alone is set if no other packet of its flow is queued.
func (c *codel) drops(now, waited time.Duration, alone bool) bool {
	if waited < codelTarget || alone {
		c.late, c.dropping = 0, false
		return false
	}
	if c.late == 0 {
		c.late = now + codelInterval
	}
	switch {
	case now < c.late:
		c.dropping = false
		return false
	case !c.dropping:
		// If dropping ended only recently, resume at the rate that it had reached.
		recent := c.count - c.before
		if now-c.next > 16*codelInterval {
			recent = 0
		}
		c.dropping, c.count = true, max(recent, 1)
		c.before, c.next = c.count, now
	case now < c.next:
		return false
	default:
		c.count++
	}
	c.next += time.Duration(float64(codelInterval) / math.Sqrt(float64(c.count)))
	return true
}
