package gossip

import (
	"slices"
	"time"

	"weave.example/weave/peer"
)

func (l *Log[K, V]) receive(from peer.Name, m *Message[K, V]) {
	o := l.origins[from]
	switch {
	case o == nil || !o.lostSince.IsZero():
		l.counters.Stale++
	case m.Delta != nil:
		l.learn(from, o, m.Delta)
	case m.Ask != nil:
		l.answer(from, o, m.Ask)
	case m.Digest != nil:
		l.digest(from, o, m.Digest)
	case m.Receipt != nil:
		l.receipt(from, o, m.Receipt)
	}
}

// learn applies a delta from its origin, or schedules an ask if there is a gap.
//
// Deltas are applied in the order of their Head, which is the order in which they were made. So the last delta that covers an entry's last
// change contains that change, and no older value can follow it.
func (l *Log[K, V]) learn(from peer.Name, o *origin[K, V], d *Delta[K, V]) {
	switch {
	case d.Incarnation != o.incarnation || d.Head < o.applied:
		l.counters.Stale++
		return
	case d.Since > d.Version || d.Version > d.Head:
		l.counters.Bad++
		return
	}
	o.announced = max(o.announced, d.Head)
	o.head = o.announced // the origin overrides what other peers have reported
	if anew := o.listed == nil && d.Head > o.known || d.Head > o.applied; d.Since == 0 && anew {
		o.known, o.listing, o.listed = 0, d.Head, map[K]bool{}
	}
	if d.Since > o.known || d.Version < o.known || d.Since > 0 && max(o.known, o.listing) < d.Floor {
		l.wake(o)
		return
	}
	for _, e := range d.Entries {
		l.put(from, o, e)
	}
	o.known, o.applied = d.Version, d.Head
	if o.listed != nil && o.known == d.Head {
		l.dropUnlisted(from, o)
		o.listed = nil
	}
	if l.wake(o); !o.next.IsZero() { // more deltas may be in flight; ask only if they do not arrive
		o.wait, o.next = askAgain, l.now.Add(answerEvery)
	}
}

func (l *Log[K, V]) put(from peer.Name, o *origin[K, V], e Entry[K, V]) {
	had, there := o.entries[e.Key]
	size := o.bytes
	if there {
		size -= l.cfg.Size(had)
	}
	if !e.Removed {
		size += l.cfg.Size(e.Value)
		if o.listed != nil {
			o.listed[e.Key] = true
		}
	}
	switch {
	case e.Removed && !there, !e.Removed && there && l.cfg.Equal(had, e.Value):
		return
	case e.Removed:
		delete(o.entries, e.Key)
	case !there && len(o.entries) >= l.cfg.MaxEntries, size > l.cfg.MaxBytes:
		l.counters.Bad++
		return
	default:
		o.entries[e.Key] = e.Value
	}
	o.bytes = size
	l.fx.Changes = append(l.fx.Changes, Change[K, V]{from, e})
}

// dropUnlisted removes the entries that the origin's listing lacked.
func (l *Log[K, V]) dropUnlisted(from peer.Name, o *origin[K, V]) {
	for k, v := range o.entries {
		if !o.listed[k] {
			l.put(from, o, Entry[K, V]{Key: k, Value: v, Removed: true})
		}
	}
}

// wake schedules an ask if versions of the origin are missing, and cancels it otherwise.
func (l *Log[K, V]) wake(o *origin[K, V]) {
	switch {
	case o.listed == nil && o.known >= o.head:
		o.next = time.Time{}
	case o.next.IsZero():
		o.next, o.wait = l.now, askAgain
	}
}

// ask sends the asks that are due, at most burst at a time.
func (l *Log[K, V]) ask() {
	var due []peer.Name
	for n, o := range l.origins {
		if !o.next.IsZero() && !o.next.After(l.now) {
			due = append(due, n)
		}
	}
	slices.SortFunc(due, peer.Name.Compare)
	for i, n := range due {
		o := l.origins[n]
		if i >= burst {
			o.next = l.now.Add(pace * time.Duration(i/burst))
			continue
		}
		a := Ask{Incarnation: o.incarnation, Since: o.known}
		if o.listed != nil {
			a.Listing = o.listing
		}
		l.counters.Asked++
		l.send(n, Message[K, V]{Ask: &a})
		o.next = l.now.Add(l.jitter(o.wait))
		o.wait = min(2*o.wait, askSlow)
	}
}

// served records what was last sent to a peer, for rate limiting.
type served struct {
	at, compared time.Time
	since, upTo  uint64 // the range of our versions in the last answer
}

// answer sends a peer the entries that it asked for. An ask that continues the last answer is always served; others are rate limited.
func (l *Log[K, V]) answer(to peer.Name, o *origin[K, V], ask *Ask) {
	if ask.Incarnation != l.cfg.Incarnation {
		l.counters.Stale++
		return
	}
	if l.cfg.Hurry && !o.hurried && o.listed != nil && o.applied == 0 {
		o.hurried, o.next, o.wait = true, l.now, askAgain
	}
	if l.holding {
		return
	}
	since, s := ask.Since, &o.served
	if since > l.own.version || max(since, ask.Listing) < l.own.floor {
		since = 0
	}
	if goesOn := since > s.since && since >= s.upTo; !s.at.IsZero() && !goesOn && l.now.Sub(s.at) < answerEvery {
		l.counters.Limited++
		return
	}
	l.counters.Answered++
	s.at, s.since, s.upTo = l.now, since, since
	for range deltasAtOnce {
		d := l.delta(s.upTo)
		l.send(to, Message[K, V]{Delta: d})
		if s.upTo = d.Version; s.upTo == l.own.version {
			break
		}
	}
}

// compare periodically sends a random peer the checksum of the versions that we hold.
func (l *Log[K, V]) compare() {
	if l.digestAt.IsZero() || l.now.Before(l.digestAt) {
		return
	}
	l.digestAt = l.now.Add(l.jitter(digestEvery))
	if len(l.others) > 0 {
		l.send(l.others[l.cfg.Rand.IntN(len(l.others))], Message[K, V]{Digest: &Digest{Sum: l.sum(l.held())}})
	}
}

// digest handles a digest. The first of an exchange has only a checksum; if that differs from ours, both peers send their version lists.
func (l *Log[K, V]) digest(from peer.Name, o *origin[K, V], d *Digest) {
	for _, h := range d.Held {
		if o := l.origins[h.Origin]; o != nil && o.lostSince.IsZero() && o.incarnation == h.Incarnation && h.Version > o.known {
			o.head = max(o.head, h.Version)
			l.wake(o)
		}
	}
	held := l.held()
	sum := l.sum(held)
	switch s := &o.served; {
	case d.Answer || len(d.Held) == 0 && d.Sum == sum:
	case !s.compared.IsZero() && l.now.Sub(s.compared) < compareEvery:
		l.counters.Limited++
	default:
		s.compared = l.now
		l.send(from, Message[K, V]{Digest: &Digest{Sum: sum, Answer: len(d.Held) > 0, Held: held}})
	}
}

// held lists the version that we hold of each reachable origin, omitting those at version 0.
func (l *Log[K, V]) held() []Held {
	held := []Held{{l.cfg.Name, l.cfg.Incarnation, l.own.version}}
	for n, o := range l.origins {
		if o.lostSince.IsZero() {
			held = append(held, Held{n, o.incarnation, o.known})
		}
	}
	held = slices.DeleteFunc(held, func(h Held) bool { return h.Version == 0 })
	slices.SortFunc(held, func(a, b Held) int { return a.Origin.Compare(b.Origin) })
	return held
}

func (l *Log[K, V]) sum(held []Held) (sum uint64) {
	for _, h := range held {
		sum ^= Mix(Mix(Hash(l.cfg.HashFactor, h.Origin[:])^h.Incarnation) ^ h.Version)
	}
	return sum
}

// Hash hashes b, multiplying by factor before each byte.
func Hash(factor uint64, b []byte) uint64 {
	var h uint64
	for _, x := range b {
		h = h*factor ^ uint64(x)
	}
	return Mix(h)
}

// Mix is the finalizer of MurmurHash3: every bit of h affects all bits of the result.
func Mix(h uint64) uint64 {
	h ^= h >> 33
	h *= 0xff51afd7ed558ccd
	h ^= h >> 33
	h *= 0xc4ceb9fe1a85ec53
	return h ^ h>>33
}
