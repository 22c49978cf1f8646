package gateway

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"weave.example/weave/stack"
)

// Times of address resolution. They are close to Linux's.
const (
	trustFor    = 30 * time.Second       // how long a MAC is used without asking again
	askEvery    = 500 * time.Millisecond // minimum between two questions for one address
	awaitFor    = 3 * time.Second        // how long a question may go unanswered
	forgetAfter = 10 * time.Minute       // how long an unused MAC is kept
)

// Limits of address resolution. They keep a client that scans a subnet from flooding the network or filling the memory.
const (
	maxNeighbours  = 1 << 14
	asksPerSecond  = 100     // for one station
	waitingPackets = 8       // for one address
	waitingBytes   = 4 << 20 // for all addresses
)

// Neighbours caches the MACs on the links to containers. Times are durations since any fixed start. The zero value is ready for use, and it is
// safe for concurrent use.
type Neighbours struct {
	mu      sync.Mutex
	known   map[onLink]*neighbour
	waiting int // bytes
	swept   time.Duration
}

// onLink is an address on one link. What a station on another link says about it does not count.
type onLink struct {
	link Link
	addr netip.Addr
}

type neighbour struct {
	mac     stack.MAC // zero until it is heard
	heard   time.Duration
	open    bool          // a question has had no answer yet
	since   time.Duration // when that question was first asked
	asked   time.Duration // when it was last asked
	waiting [][]byte
}

// silent reports whether the neighbour has failed to answer.
func (e *neighbour) silent(now time.Duration) bool { return e.open && now-e.since > awaitFor }

// budget counts a station's questions in one second.
type budget struct {
	second time.Duration
	used   int
}

func (b *budget) take(now time.Duration) bool {
	if second := now / time.Second; second != b.second {
		*b = budget{second: second}
	}
	b.used++
	return b.used <= asksPerSecond
}

// lookup is the result of resolve.
type lookup struct {
	mac    stack.MAC // zero if unknown
	queued bool      // the packet waits for the answer
	ask    bool      // a question is due
}

// resolve looks up the MAC for a station's packet. If the MAC is unknown, it keeps a copy of the packet for learn.
func (n *Neighbours) resolve(now time.Duration, by *Station, a onLink, packet []byte) (l lookup) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if e := n.known[a]; e != nil && !e.open && now-e.heard < trustFor {
		return lookup{mac: e.mac}
	}
	n.sweep(now)
	e := n.known[a]
	l.ask = (e == nil || !e.open || now-e.asked >= askEvery) && by.asked.take(now)
	if e == nil && !l.ask {
		return l
	}
	if e == nil {
		e = n.add(a)
	}
	if l.ask {
		if e.asked = now; !e.open {
			e.open, e.since = true, now
		}
	}
	if l.mac = e.mac; l.mac == (stack.MAC{}) && len(e.waiting) < waitingPackets && n.waiting+len(packet) <= waitingBytes {
		e.waiting, n.waiting, l.queued = append(e.waiting, slices.Clone(packet)), n.waiting+len(packet), true
	}
	return l
}

// learn records a MAC and returns the packets that waited for it. It adds a new address only if wanted is set.
func (n *Neighbours) learn(now time.Duration, a onLink, mac stack.MAC, wanted bool) (waiting [][]byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	e := n.known[a]
	switch {
	case e != nil:
	case wanted && len(n.known) < maxNeighbours:
		e = n.add(a)
	default:
		return nil
	}
	waiting = n.release(e)
	*e = neighbour{mac: mac, heard: now}
	return waiting
}

// add creates an entry. In a full cache it replaces an arbitrary one.
func (n *Neighbours) add(a onLink) *neighbour {
	if n.known == nil {
		n.known = map[onLink]*neighbour{}
	}
	for victim, e := range n.known {
		if len(n.known) < maxNeighbours {
			break
		}
		n.release(e)
		delete(n.known, victim)
	}
	n.known[a] = &neighbour{}
	return n.known[a]
}

// release returns the waiting packets of an entry that is about to be replaced.
func (n *Neighbours) release(e *neighbour) [][]byte {
	for _, p := range e.waiting {
		n.waiting -= len(p)
	}
	return e.waiting
}

// sweep removes silent and unused entries, at most once a second.
func (n *Neighbours) sweep(now time.Duration) {
	if now-n.swept < time.Second {
		return
	}
	n.swept = now
	for a, e := range n.known {
		if e.silent(now) || !e.open && now-e.heard > forgetAfter {
			n.release(e)
			delete(n.known, a)
		}
	}
}

// Forget removes the entries of a link. Nothing keeps them up to date while that is closed.
func (n *Neighbours) Forget(link Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for a, e := range n.known {
		if a.link == link {
			n.release(e)
			delete(n.known, a)
		}
	}
}
