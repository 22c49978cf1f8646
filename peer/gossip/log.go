package gossip

import (
	"iter"
	"maps"
	"slices"
	"time"

	"weave.example/weave/peer"
)

// Log is what one peer holds of all logs.
type Log[K comparable, V any] struct {
	cfg     Config[V]
	own     own[K, V]
	origins map[peer.Name]*origin[K, V] // the others

	now      time.Time
	digestAt time.Time
	others   []peer.Name // reachable, sorted
	counters Counters
	fx       Effects[K, V]
}

// origin is what is held of another peer.
type origin[K comparable, V any] struct {
	incarnation uint64
	entries     map[K]V // no tombstones
	bytes       int

	known   uint64     // all changes up to this version
	head    uint64     // the newest version that anybody has told of
	said    uint64     // the newest one by its own word
	heard   uint64     // the same when it sent what was taken last
	listing uint64     // the same when it began to list everything
	listed  map[K]bool // what it has listed by now; nil: the listing is complete

	next      time.Time // when it is asked; zero: nothing is missing
	wait      time.Duration
	lostSince time.Time // zero: it can be reached
	served    served
}

// New makes a log that knows nothing.
func New[K comparable, V any](cfg Config[V]) *Log[K, V] {
	return &Log[K, V]{cfg: cfg, own: own[K, V]{entries: map[K]*Entry[K, V]{}}, origins: map[peer.Name]*origin[K, V]{}}
}

// Step takes what has happened and returns what to do about it. now must not go back between calls.
func (l *Log[K, V]) Step(now time.Time, in Input[K, V]) Effects[K, V] {
	l.now = now
	l.change(in.Own)
	if in.Reachable != nil {
		l.reachable(in.Reachable)
	}
	if in.Message != nil {
		l.receive(in.From, in.Message)
	}
	l.forget()
	l.announce()
	l.ask()
	l.compare()
	fx := l.fx
	l.fx = Effects[K, V]{}
	return fx
}

// Recall gives back entries of another peer that were saved. They count like those of one that has just been lost from sight.
func (l *Log[K, V]) Recall(now time.Time, n peer.Name, entries map[K]V) {
	if n != l.cfg.Name && l.origins[n] == nil {
		o := l.meet(n, now)
		for k, v := range entries {
			l.put(n, o, Entry[K, V]{Key: k, Value: v})
		}
	}
}

// Entries are those of a peer that are not removed, in any order.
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

// Origins are this peer and all others of which entries may be held, in any order.
func (l *Log[K, V]) Origins() iter.Seq[peer.Name] {
	return func(yield func(peer.Name) bool) {
		if yield(l.cfg.Name) {
			maps.Keys(l.origins)(yield)
		}
	}
}

// Own is an entry of this peer.
func (l *Log[K, V]) Own(k K) (v V, ok bool) {
	if e := l.own.entries[k]; e != nil && !e.Removed {
		return e.Value, true
	}
	return v, false
}

// Len is how many entries this peer has.
func (l *Log[K, V]) Len() int { return len(l.own.entries) - l.own.tombstones }

// Counters counts messages.
func (l *Log[K, V]) Counters() *Counters { return &l.counters }

// Deadline is when the log wants a Step at the latest; zero if never.
func (l *Log[K, V]) Deadline() time.Time {
	at := l.digestAt
	sooner := func(t time.Time) {
		if !t.IsZero() && (at.IsZero() || t.Before(at)) {
			at = t
		}
	}
	for _, o := range l.origins {
		sooner(o.next)
		if !o.lostSince.IsZero() {
			sooner(o.lostSince.Add(l.cfg.Linger))
		}
	}
	return at
}

// meet makes an origin that has listed nothing yet.
func (l *Log[K, V]) meet(n peer.Name, now time.Time) *origin[K, V] {
	o := &origin[K, V]{entries: map[K]V{}, listed: map[K]bool{}, lostSince: now}
	l.origins[n] = o
	return o
}

// reachable follows the network's view.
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
			o = l.meet(n, l.now)
		}
		if o.incarnation != incarnation {
			*o = origin[K, V]{incarnation: incarnation, entries: o.entries, bytes: o.bytes, listed: map[K]bool{}, lostSince: o.lostSince}
		}
		if !o.lostSince.IsZero() { // what it sent meanwhile got lost
			o.lostSince, o.next, o.wait = time.Time{}, l.now, askAgain
		}
	}
	slices.SortFunc(l.others, peer.Name.Compare)
	if l.digestAt.IsZero() && len(l.others) > 0 {
		l.digestAt = l.now.Add(l.jitter(digestEvery))
	}
}

// forget drops origins that were lost from sight long ago.
func (l *Log[K, V]) forget() {
	for n, o := range l.origins {
		if !o.lostSince.IsZero() && l.now.Sub(o.lostSince) >= l.cfg.Linger {
			delete(l.origins, n)
			o.listed = map[K]bool{}
			l.dropUnlisted(n, o)
		}
	}
}

// jitter is between half of d and one and a half.
func (l *Log[K, V]) jitter(d time.Duration) time.Duration {
	return d/2 + time.Duration(l.cfg.Rand.Int64N(int64(d)))
}

func (l *Log[K, V]) send(to peer.Name, m Message[K, V]) {
	l.fx.Send = append(l.fx.Send, Send[K, V]{to, m})
}
