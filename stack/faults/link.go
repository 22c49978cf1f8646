package faults

import (
	"math/rand/v2"
	"slices"
	"time"
)

// Faults describes what a link does to frames. The zero value passes all of them at once.
type Faults struct {
	Cut     bool
	Flap    time.Duration // the link is down for this long, then up for this long, and so on
	Delay   time.Duration
	Jitter  time.Duration // the delay varies uniformly by up to this much in either direction; at most Delay
	Reorder bool          // frames may overtake each other under jitter
	Rate    int64         // bits per second, including Ethernet headers; 0 is unlimited

	// These are probabilities, from 0 to 1.
	Loss      float64
	Reset     float64 // a TCP segment is replaced by a reset for each end
	Corrupt   float64 // one bit after the Ethernet header is flipped
	Duplicate float64
}

// Drops counts dropped frames by cause.
type Drops struct {
	Cut      uint64 `json:"cut"`
	Flap     uint64 `json:"flap"`
	Loss     uint64 `json:"loss"`
	Overflow uint64 `json:"overflow"` // the queue was full
	Reset    uint64 `json:"reset"`    // replaced by resets, of which the receiver's counts as passed
}

// Add returns the sum of d and o.
func (d Drops) Add(o Drops) Drops {
	return Drops{d.Cut + o.Cut, d.Flap + o.Flap, d.Loss + o.Loss, d.Overflow + o.Overflow, d.Reset + o.Reset}
}

// Link is the state of the path from one port to another, for the frames that Match selects.
type Link struct {
	Match
	Faults
	Passed, Corrupted, Duplicated uint64
	Dropped                       Drops
}

// A queue holds what the link sends in one round trip, so that TCP can use the whole rate. These are its least sizes.
const (
	leastQueue       = 20 * time.Millisecond
	leastQueueFrames = 16
	fullFrame        = 1514 // bytes
)

type link struct {
	Link
	from, to  int
	random    [streams]*rand.Rand // nil until needed
	flapStart time.Time
	idle      time.Time // when the queue will be empty
	last      time.Time // when the newest held frame is due
	held      int
	narrow    []*link         // of a pair's own link: those with a Match, in the order in which frames pass them
	byMatch   map[Match]*link // the same links
}

// A link's streams of random numbers.
const (
	lossStream = iota
	jitterStream
	resetStream
	corruptStream
	duplicateStream
	streams
)

// seed starts the link's streams. Their numbers must never change, because users record seeds.
func (l *link) seed(seed uint64) {
	number := uint64(l.Protocol)<<48 | uint64(l.from)<<33 | uint64(l.Port)<<16 | uint64(l.to)<<1
	for i := range uint64(streams) {
		l.random[i] = rand.New(rand.NewPCG(seed, number|i&1|i>>1<<56))
	}
}

// draws reports whether a fault with this probability happens to the next frame.
func (l *link) draws(stream int, probability float64) bool {
	return probability > 0 && l.random[stream].Float64() < probability
}

// damage returns the frame as it leaves the link, and how many copies of it do.
func (l *link) damage(frame []byte) (damaged []byte, copies int) {
	if l.draws(corruptStream, l.Corrupt) && len(frame) > headerLen {
		l.Corrupted++
		bit := int(l.random[corruptStream].Float64() * float64(8*(len(frame)-headerLen))) // one draw, whatever the length
		frame = slices.Clone(frame)
		frame[headerLen+bit/8] ^= 1 << (bit % 8)
	}
	if l.draws(duplicateStream, l.Duplicate) {
		l.Duplicated++
		return frame, 2
	}
	return frame, 1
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

// loses counts a drop and returns true if the link drops a frame that is sent now.
func (l *link) loses(now time.Time) bool {
	if l.down(now) {
		return true
	}
	lost := l.draws(lossStream, l.Loss)
	if lost {
		l.Dropped.Loss++
	}
	return lost
}

// admit returns when a frame that is sent now arrives. It counts a drop and returns false if the queue is full.
func (l *link) admit(now time.Time, size int) (due time.Time, ok bool) {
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
		due = due.Add(time.Duration(l.random[jitterStream].Int64N(int64(2*l.Jitter+1))) - l.Jitter)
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
