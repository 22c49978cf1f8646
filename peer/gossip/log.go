package gossip

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"weave.example/weave/peer"
)

// Log holds this peer's log and its replicas of all other peers' logs.
type Log[K comparable, V any] struct {
	cfg     Config[V]
	own     own[K, V]
	origins map[peer.Name]*origin[K, V] // the other peers

	holding  bool // see Config.Hold
	now      time.Time
	digestAt time.Time
	others   []peer.Name        // reachable, sorted
	kept     map[peer.Name]bool // see Input.Kept
	counters Counters
	fx       Effects[K, V]
}

// origin is the replica of another peer's log.
type origin[K comparable, V any] struct {
	incarnation uint64
	entries     map[K]V // without tombstones
	bytes       int

	known     uint64     // all changes up to this version are applied
	head      uint64     // the newest version that any peer has reported
	announced uint64     // the newest version that the origin itself has reported
	applied   uint64     // Head of the last delta that was applied
	listing   uint64     // Head of the delta that started the latest listing
	listed    map[K]bool // the keys listed so far; nil once the listing is complete

	next      time.Time // when to ask the origin; zero if nothing is missing
	wait      time.Duration
	hurried   bool      // see Config.Hurry
	lostSince time.Time // zero while it is reachable
	served    served
}

// New returns an empty log.
func New[K comparable, V any](cfg Config[V]) *Log[K, V] {
	return &Log[K, V]{cfg: cfg, holding: cfg.Hold, own: own[K, V]{entries: map[K]*Entry[K, V]{}}, origins: map[peer.Name]*origin[K, V]{}}
}

// Step handles an input and returns the effects. now must not decrease between calls.
func (l *Log[K, V]) Step(now time.Time, in Input[K, V]) Effects[K, V] {
	l.now = now
	l.change(in.Own)
	if in.Kept != nil {
		l.kept = in.Kept
	}
	if in.Reachable != nil {
		l.reachable(in.Reachable)
	}
	if in.Message != nil {
		l.receive(in.From, in.Message)
	}
	l.forget(in.Gone...)
	if in.Release {
		l.release()
	}
	l.announce()
	for _, n := range in.Confirm {
		l.sendReceipt(n, false)
	}
	l.ask()
	l.compare()
	fx := l.fx
	l.fx = Effects[K, V]{}
	return fx
}

// Recall restores saved entries of another peer. They are treated as if that peer had just become unreachable.
func (l *Log[K, V]) Recall(now time.Time, n peer.Name, entries map[K]V) {
	if n != l.cfg.Name && l.origins[n] == nil {
		o := l.addOrigin(n, now)
		for k, v := range entries {
			l.put(n, o, Entry[K, V]{Key: k, Value: v})
		}
	}
}

// Entries iterates over the live entries of a peer, in no particular order.
func (l *Log[K, V]) Entries(of peer.Name) iter.Seq2[K, V] {
	if o := l.origins[of]; o != nil {
		return maps.All(o.entries)
	}
	return func(yield func(K, V) bool) {
		for k, e := range l.own.entries {
			if of == l.cfg.Name && !e.Removed && !yield(k, e.Value) {
				return
			}
		}
	}
}

// Origins iterates over this peer and all peers that it holds a replica of, in no particular order.
func (l *Log[K, V]) Origins() iter.Seq[peer.Name] {
	return func(yield func(peer.Name) bool) {
		if yield(l.cfg.Name) {
			maps.Keys(l.origins)(yield)
		}
	}
}

// Listed reports whether a peer is reachable and has listed all its entries.
func (l *Log[K, V]) Listed(n peer.Name) bool {
	o := l.origins[n]
	return o != nil && o.lostSince.IsZero() && o.listed == nil
}

// Held returns the version up to which this peer has all changes of a peer, which may be itself.
func (l *Log[K, V]) Held(n peer.Name) Held {
	if o := l.origins[n]; o != nil {
		return Held{n, o.incarnation, o.known}
	}
	if n == l.cfg.Name {
		return Held{n, l.cfg.Incarnation, l.own.version}
	}
	return Held{Origin: n}
}

// Complete reports whether all reachable peers have listed their entries.
func (l *Log[K, V]) Complete() bool {
	return !slices.ContainsFunc(l.others, func(n peer.Name) bool { return !l.Listed(n) })
}

// Own returns the value of one of this peer's entries.
func (l *Log[K, V]) Own(k K) (v V, ok bool) {
	if e := l.own.entries[k]; e != nil && !e.Removed {
		return e.Value, true
	}
	return v, false
}

// Len returns the number of this peer's live entries.
func (l *Log[K, V]) Len() int { return len(l.own.entries) - l.own.tombstones }

// Counters returns the message counters.
func (l *Log[K, V]) Counters() *Counters { return &l.counters }

// Deadline returns the latest time for the next Step, or zero if none is needed.
func (l *Log[K, V]) Deadline() time.Time {
	at := l.digestAt
	sooner := func(t time.Time) {
		if !t.IsZero() && (at.IsZero() || t.Before(at)) {
			at = t
		}
	}
	for n, o := range l.origins {
		sooner(o.next)
		if l.lingers(n, o) {
			sooner(o.lostSince.Add(l.cfg.Linger))
		}
	}
	return at
}

// addOrigin adds an empty replica that awaits its first listing.
func (l *Log[K, V]) addOrigin(n peer.Name, now time.Time) *origin[K, V] {
	o := &origin[K, V]{entries: map[K]V{}, listed: map[K]bool{}, lostSince: now}
	l.origins[n] = o
	return o
}

// reachable updates the origins from the set of reachable peers.
func (l *Log[K, V]) reachable(peers map[peer.Name]uint64) {
	for n, o := range l.origins {
		if incarnation, there := peers[n]; o.lostSince.IsZero() && (!there || incarnation != o.incarnation) {
			o.lostSince, o.next = l.now, time.Time{}
		}
	}
	l.forget()
	l.others = l.others[:0]
	for n, incarnation := range peers {
		if n == l.cfg.Name {
			continue
		}
		l.others = append(l.others, n)
		o := l.origins[n]
		if o == nil {
			o = l.addOrigin(n, l.now)
		}
		if o.incarnation != incarnation {
			*o = origin[K, V]{incarnation: incarnation, entries: o.entries, bytes: o.bytes, listed: map[K]bool{}, lostSince: o.lostSince}
		}
		if !o.lostSince.IsZero() { // its messages in the meantime were lost
			o.lostSince, o.next, o.wait = time.Time{}, l.now, askAgain
		}
	}
	slices.SortFunc(l.others, peer.Name.Compare)
	if l.digestAt.IsZero() && len(l.others) > 0 {
		l.digestAt = l.now.Add(l.jitter(digestEvery))
	}
}

// lingers reports whether an origin is unreachable and will be dropped.
func (l *Log[K, V]) lingers(n peer.Name, o *origin[K, V]) bool {
	return !o.lostSince.IsZero() && !l.kept[n]
}

// forget drops the origins that have been unreachable for Config.Linger, and the unreachable ones among gone.
func (l *Log[K, V]) forget(gone ...peer.Name) {
	for n, o := range l.origins {
		if l.lingers(n, o) && l.now.Sub(o.lostSince) >= l.cfg.Linger || !o.lostSince.IsZero() && slices.Contains(gone, n) {
			delete(l.origins, n)
			o.listed = map[K]bool{}
			l.dropUnlisted(n, o)
		}
	}
}

// jitter returns a random duration between d/2 and 3d/2.
func (l *Log[K, V]) jitter(d time.Duration) time.Duration {
	return d/2 + time.Duration(l.cfg.Rand.Int64N(int64(d)))
}

func (l *Log[K, V]) send(to peer.Name, m Message[K, V]) {
	l.fx.Send = append(l.fx.Send, Send[K, V]{to, m})
}

// Check returns the first violated invariant.
func (l *Log[K, V]) Check() error {
	tombstones, logged, last := 0, 0, uint64(0)
	for k, e := range l.own.entries {
		if e.Key != k || e.Version == 0 || e.Version > l.own.version {
			return fmt.Errorf("gossip: entry %v is %v in version %d of %d", k, e.Key, e.Version, l.own.version)
		}
		if e.Removed {
			tombstones++
		}
	}
	if tombstones != l.own.tombstones {
		return fmt.Errorf("gossip: %d tombstones, counted as %d", tombstones, l.own.tombstones)
	}
	for _, e := range l.own.log {
		if e.Version <= last {
			return fmt.Errorf("gossip: version %d is logged after %d", e.Version, last)
		}
		if last = e.Version; l.own.current(e) {
			logged++
		}
	}
	if logged != len(l.own.entries) {
		return fmt.Errorf("gossip: the log has %d of %d entries", logged, len(l.own.entries))
	}
	for n, o := range l.origins {
		bytes := 0
		for _, v := range o.entries {
			bytes += l.cfg.Size(v)
		}
		if n == l.cfg.Name || o.known > o.head || o.applied > o.announced || bytes != o.bytes {
			return fmt.Errorf("gossip: origin %s is known up to %d of %d, with %d bytes counted as %d", n, o.known, o.head, bytes, o.bytes)
		}
	}
	return nil
}
