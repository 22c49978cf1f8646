package faults

import (
	"math/rand/v2"
	"time"
)

// Faults describes what a link does to frames. The zero value passes all of them at once.
type Faults struct {
	Cut     bool
	Flap    time.Duration // the link is down for this long, then up for this long, and so on
	Delay   time.Duration
	Jitter  time.Duration // the delay varies uniformly by up to this much in either direction; at most Delay
	Reorder bool          // frames may overtake each other under jitter
	Loss    float64       // probability, from 0 to 1
	Rate    int64         // bits per second, including Ethernet headers; 0 is unlimited
}

// Drops counts dropped frames by cause.
type Drops struct {
	Cut      uint64 `json:"cut"`
	Flap     uint64 `json:"flap"`
	Loss     uint64 `json:"loss"`
	Overflow uint64 `json:"overflow"` // the queue was full
}

// Add returns the sum of d and o.
func (d Drops) Add(o Drops) Drops {
	return Drops{d.Cut + o.Cut, d.Flap + o.Flap, d.Loss + o.Loss, d.Overflow + o.Overflow}
}

// Link is the state of the path from one port to another.
type Link struct {
	Faults
	Passed  uint64
	Dropped Drops
}

// A queue holds what the link sends in one round trip, so that TCP can use the whole rate. These are its least sizes.
const (
	leastQueue       = 20 * time.Millisecond
	leastQueueFrames = 16
	fullFrame        = 1514 // bytes
)

type link struct {
	Link
	to           int
	loss, jitter *rand.Rand // nil until needed
	flapStart    time.Time
	idle         time.Time // when the queue will be empty
	last         time.Time // when the newest held frame is due
	held         int
}

// down counts a drop and returns true if the link passes nothing at this time.
func (l *link) down(now time.Time) bool {
	switch {
	case l.Cut:
		l.Dropped.Cut++
	case l.Flap > 0 && now.Sub(l.flapStart)/l.Flap%2 == 0:
		l.Dropped.Flap++
	default:
		return false
	}
	return true
}

// admit returns when a frame that is sent now arrives. It counts a drop and returns false if the frame never does.
func (l *link) admit(now time.Time, size int) (due time.Time, ok bool) {
	if l.down(now) {
		return now, false
	}
	if l.Loss > 0 && l.loss.Float64() < l.Loss {
		l.Dropped.Loss++
		return now, false
	}
	due = now
	if l.Rate > 0 {
		if l.idle.Sub(now) > max(2*l.Delay, leastQueue, leastQueueFrames*l.sendTime(fullFrame)) {
			l.Dropped.Overflow++
			return now, false
		}
		l.idle = later(l.idle, now).Add(l.sendTime(size))
		due = l.idle
	}
	due = due.Add(l.Delay)
	if l.Jitter > 0 {
		due = due.Add(time.Duration(l.jitter.Int64N(int64(2*l.Jitter+1))) - l.Jitter)
	}
	if l.held > 0 && !l.Reorder {
		due = later(due, l.last)
	}
	return due, true
}

func (l *link) sendTime(size int) time.Duration {
	return time.Duration(size) * 8 * time.Second / time.Duration(l.Rate)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
