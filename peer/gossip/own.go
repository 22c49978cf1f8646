package gossip

import (
	"cmp"
	"slices"

	"weave.example/weave/peer"
)

// own is this peer's log.
type own[K comparable, V any] struct {
	version    uint64 // of the last change
	sent       uint64 // all changes up to this version were broadcast
	floor      uint64 // tombstones up to this version are forgotten
	entries    map[K]*Entry[K, V]
	tombstones int
	log        []*Entry[K, V] // by ascending version; superseded entries are removed lazily
}

// current reports whether e is the latest version of its key.
func (o *own[K, V]) current(e *Entry[K, V]) bool { return o.entries[e.Key] == e }

// change assigns new versions to the entries that differ from the current ones.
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

// forget drops the oldest n tombstones. A peer that missed them is sent a listing instead.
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

// release ends Config.Hold. It broadcasts a listing, even an empty one, in place of the answers that were withheld.
func (l *Log[K, V]) release() {
	if l.holding {
		l.holding, l.own.sent = false, l.own.version
		l.send(peer.Name{}, Message[K, V]{Delta: l.delta(0)})
	}
}

// announce broadcasts the new changes, as many as fit in one delta. Peers ask for the rest.
func (l *Log[K, V]) announce() {
	if l.holding || l.own.sent == l.own.version {
		return
	}
	since := l.own.sent
	if since < l.own.floor {
		since = 0
	}
	l.own.sent = l.own.version
	l.send(peer.Name{}, Message[K, V]{Delta: l.delta(since)})
}

// delta returns the changes after a version, as many as fit in one message. Its cost does not depend on the size of the log.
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
