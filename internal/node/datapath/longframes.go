package datapath

import (
	"context"
	"maps"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/node/queue"
	"weave.example/weave/peer/wire"
	"weave.example/weave/runtime"
	"weave.example/weave/stack"
)

const (
	// longLook is the interval between checks of the stations that get long frames. A program there may open a packet socket at any time.
	longLook = 3 * time.Second
	// longMost limits the remembered stations, because any peer's frames can add one.
	longMost = 1024
)

// longFrames records which local stations accept TCP frames longer than 64 KB (see wire.Joiner.Chain). A station qualifies if it is an
// attached container at its assigned address that neither reads raw packets nor forwards any. Workers request a check, Run performs it, and
// until then the station gets ordinary frames. It is safe for concurrent use.
type longFrames struct {
	asks  chan Station
	Known atomic.Pointer[map[Station]*Verdict] // replaced, never changed
	Sent  atomic.Uint64                        // long frames that workers made
}

// Station identifies the destination of a frame.
type Station struct {
	MAC     stack.MAC
	Addr    [4]byte
	Segment stack.SegmentID
}

// StationOf returns the destination of an untagged IPv4 frame in segment 0.
func StationOf(frame []byte) Station {
	return Station{MAC: stack.MAC(frame[:6]), Addr: [4]byte(frame[wire.EthernetLen+16:])}
}

// Verdict is the result of checking a station.
type Verdict struct {
	Takes     bool
	forwarded uint64      // packets that the station had forwarded
	used      atomic.Bool // set if a worker asked since the last check
}

// Judge checks whether a station takes long frames, and if so raises the limits of the devices on the way to it.
type Judge func(Station) (takes bool, forwarded uint64)

// again checks a station whose previous verdict was v. A station that has forwarded packets since then is a router.
func (v *Verdict) again(s Station, by Judge) *Verdict {
	takes, forwarded := by(s)
	return &Verdict{Takes: takes && forwarded == v.forwarded, forwarded: forwarded}
}

func NewLongFrames() *longFrames {
	l := &longFrames{asks: make(chan Station, 16)}
	l.Known.Store(&map[Station]*Verdict{})
	return l
}

// takes reports whether the destination of an untagged IPv4 frame accepts long frames.
func (l *longFrames) takes(network uint16, frame []byte) bool {
	s := StationOf(frame)
	s.Segment = stack.SegmentID(network)
	v, ok := (*l.Known.Load())[s]
	if !ok {
		queue.Offer(l.asks, s)
		return false
	}
	if !v.used.Load() {
		v.used.Store(true)
	}
	return v.Takes
}

// Run checks stations until ctx ends.
func (l *longFrames) Run(ctx context.Context, by Judge) error {
	tick := time.NewTimer(0)
	defer tick.Stop()
	for waiting := true; ; {
		select {
		case <-ctx.Done():
			return nil
		case s := <-l.asks:
			l.learn(s, by)
		case <-tick.C:
			waiting = false
			l.look(by)
		}
		if !waiting && len(*l.Known.Load()) > 0 {
			waiting = true
			tick.Reset(longLook)
		}
	}
}

// learn checks a new station.
func (l *longFrames) learn(s Station, by Judge) {
	known := *l.Known.Load()
	if _, ok := known[s]; ok || len(known) >= longMost {
		return
	}
	known = maps.Clone(known)
	known[s] = new(Verdict).again(s, by)
	known[s].used.Store(true)
	l.Known.Store(&known)
}

// look checks the stations that workers asked about since the last call, and forgets the others.
func (l *longFrames) look(by Judge) {
	known := *l.Known.Load()
	if len(known) == 0 {
		return
	}
	next := make(map[Station]*Verdict, len(known))
	for s, v := range known {
		if v.used.Load() {
			next[s] = v.again(s, by)
		}
	}
	l.Known.Store(&next)
}

// LongTaker is a wiring that can deliver TCP packets longer than 64 KB to a namespace.
type LongTaker interface {
	// TakesLong reports whether a namespace accepts IPv4 TCP packets of size bytes, and if so raises the limits of its port. forwarded
	// counts the packets that the namespace has forwarded.
	TakesLong(t runtime.Target, size int) (takes bool, forwarded uint64, err error)
}
