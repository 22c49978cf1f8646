package gossip

import (
	"cmp"
	"slices"

	"weave.example/weave/peer"
)

// own is what this peer has and sends.
type own[K comparable, V any] struct {
	version    uint64 // of the last change
	sent       uint64 // everybody was sent all up to this one
	floor      uint64 // tombstones up to this version are forgotten
	entries    map[K]*Entry[K, V]
	tombstones int
	log        []*Entry[K, V] // by ascending version; those that a later one replaced may stay for a while
}

// current tells that nothing came after an entry.
func (o *own[K, V]) current(e *Entry[K, V]) bool { return o.entries[e.Key] == e }

// change makes new versions of entries that are different from before.
func (l *Log[K, V]) change(list []Entry[K, V]) {
	o := &l.own
	for _, e := range list {
		had, there := l.Own(e.Key)
		if e.Removed && !there || !e.Removed && (there && l.cfg.Equal(had, e.Value) || !there && l.Len() >= l.cfg.MaxEntries) {
			continue
		}
		if e.Removed {
			o.tombstones++
		} else if o.entries[e.Key] != nil && !there {
			o.tombstones--
		}
		o.version++
		e.Version = o.version
		o.entries[e.Key] = &e
		o.log = append(o.log, &e)
		l.fx.Changes = append(l.fx.Changes, Change[K, V]{l.cfg.Name, e})
	}
	if o.tombstones > maxTombstones {
		o.forget(o.tombstones / 2)
	}
	if len(o.log) > 2*len(o.entries)+64 {
		o.log = slices.DeleteFunc(o.log, func(e *Entry[K, V]) bool { return !o.current(e) })
	}
}

// forget drops the oldest tombstones: whoever lacks them is sent a listing.
func (o *own[K, V]) forget(n int) {
	for _, e := range o.log {
		if n > 0 && e.Removed && o.current(e) {
			delete(o.entries, e.Key)
			o.floor = e.Version
			o.tombstones--
			n--
		}
	}
}

// announce sends everybody what has changed, unless that is more than a message: then they will ask.
func (l *Log[K, V]) announce() {
	if l.own.sent == l.own.version {
		return
	}
	since := l.own.sent
	if since < l.own.floor {
		since = 0
	}
	l.own.sent = l.own.version
	l.send(peer.Name{}, Message[K, V]{Delta: l.delta(since)})
}

// delta is what changed after a version, as much as goes into one message. Its cost does not depend on how many entries there are.
func (l *Log[K, V]) delta(since uint64) *Delta[K, V] {
	o := &l.own
	d := &Delta[K, V]{Incarnation: l.cfg.Incarnation, Since: since, Version: o.version, Head: o.version, Floor: o.floor}
	at, _ := slices.BinarySearchFunc(o.log, since+1, func(e *Entry[K, V], v uint64) int { return cmp.Compare(e.Version, v) })
	size := 0
	for _, e := range o.log[at:] {
		if !o.current(e) || since == 0 && e.Removed {
			continue
		}
		if size += l.cfg.Size(e.Value); size > deltaBytes && len(d.Entries) > 0 {
			d.Version = d.Entries[len(d.Entries)-1].Version
			break
		}
		d.Entries = append(d.Entries, *e)
	}
	return d
}
