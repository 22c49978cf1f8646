package control

import "weave.example/weave/peer/wire"

// recordQueue holds the records queued on one connection: one per peer and key, in order of first arrival. It usually holds only one or
// two, for which a map of about 500 bytes would dominate the cost. It therefore searches linearly and builds an index only above
// fewRecords. The zero value is empty.
type recordQueue struct {
	items []waiting
	first int               // number of records dequeued before items[0]
	index map[recordKey]int // position in items, plus first; nil while there are few
}

// waiting is one queued record.
type waiting struct {
	key     recordKey
	record  *wire.SignedRecord
	version uint64
	bytes   int
}

// fewRecords is the longest queue that is searched linearly.
const fewRecords = 16

// find returns the queued record with the key, or nil. The pointer is valid until the queue changes.
func (q *recordQueue) find(key recordKey) *waiting {
	if q.index != nil {
		if at, ok := q.index[key]; ok {
			return &q.items[at-q.first]
		}
		return nil
	}
	for i := range q.items {
		if q.items[i].key == key {
			return &q.items[i]
		}
	}
	return nil
}

// add appends a record whose key is not in the queue.
func (q *recordQueue) add(w waiting) {
	q.items = append(q.items, w)
	switch {
	case q.index != nil:
		q.index[w.key] = q.first + len(q.items) - 1
	case len(q.items) > fewRecords:
		q.index = make(map[recordKey]int, 2*len(q.items))
		for i := range q.items {
			q.index[q.items[i].key] = q.first + i
		}
	}
}

// drop removes the oldest n records.
func (q *recordQueue) drop(n int) {
	if n == len(q.items) {
		*q = recordQueue{}
		return
	}
	for i := range q.items[:n] {
		if q.index != nil {
			delete(q.index, q.items[i].key)
		}
		q.items[i] = waiting{}
	}
	q.items, q.first = q.items[n:], q.first+n
}
