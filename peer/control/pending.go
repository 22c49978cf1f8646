package control

import (
	"bytes"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer/wire"
)

// pending is the send queue of one connection. It merges queued gossip, so that a slow peer gets the latest state instead of a backlog:
//
//	Hello, unknown kinds   kept, in order, sent first
//	Records                one per peer and key: the highest version
//	Want                   the union of names
//	Digest                 the latest
//	Heartbeat              one
//	Data                   up to Limits.Data bytes, in order, sent last
//
// Messages are sent in this order. No receiver depends on it, because each kind is valid regardless of what came before. The owner of a
// pending provides the locking.
type pending struct {
	ordered   []*wire.Control
	records   recordQueue
	wants     map[string]struct{}
	names     [][]byte // the keys of wants, oldest first
	digest    *wire.Control
	heartbeat bool
	data      [][]byte // messages of data sessions, oldest first
	waiting   int      // size of data in bytes
	bytes     int      // approximate wire size of everything but data
}

// recordKey identifies the peer of a record. The key distinguishes two peers that claim the same name.
type recordKey struct{ name, key string }

const (
	recordsChunk = 256 << 10 // bytes of records per message; a single record may exceed it
	overhead     = 16        // estimated bytes of framing and tags per item
)

// add queues m, which must not be modified afterwards.
func (p *pending) add(m *wire.Control) {
	switch {
	case !mergeable(m):
		p.keep(m)
	case mergeable(m.GetRecords()):
		for _, r := range m.GetRecords().GetRecords() {
			p.addRecord(r)
		}
	case mergeable(m.GetWant()):
		for _, name := range m.GetWant().GetNames() {
			p.addWant(name)
		}
	case m.GetDigest() != nil:
		if p.digest != nil {
			p.bytes -= size(p.digest)
		}
		p.digest = m
		p.bytes += size(m)
	case m.GetHeartbeat() != nil:
		p.heartbeat = true
	default:
		p.keep(m)
	}
}

// mergeable reports whether m is not nil and has no unknown fields, which merging would lose.
func mergeable(m proto.Message) bool {
	r := m.ProtoReflect()
	return r.IsValid() && len(r.GetUnknown()) == 0
}

// addData queues a copy of a data session's message, unless the queued data would exceed room bytes.
func (p *pending) addData(message []byte, room int) bool {
	if p.waiting+len(message)+overhead > room {
		return false
	}
	p.data = append(p.data, bytes.Clone(message))
	p.waiting += len(message) + overhead
	return true
}

func (p *pending) keep(m *wire.Control) {
	p.ordered = append(p.ordered, m)
	p.bytes += size(m)
}

func (p *pending) addRecord(r *wire.SignedRecord) {
	key, version, ok := identify(r.GetRecord())
	if !ok { // send it anyway: the receiver validates and counts it
		p.keep(recordsOf([]*wire.SignedRecord{r}))
		return
	}
	w := waiting{key: key, record: r, version: version, bytes: proto.Size(r) + overhead}
	old := p.records.find(key)
	if old == nil {
		p.records.add(w)
		p.bytes += w.bytes
		return
	}
	if version >= old.version {
		p.bytes += w.bytes - old.bytes
		*old = w
	}
}

func (p *pending) addWant(name []byte) {
	if _, have := p.wants[string(name)]; have {
		return
	}
	if p.wants == nil {
		p.wants = make(map[string]struct{})
	}
	p.wants[string(name)] = struct{}{}
	p.names = append(p.names, name)
	p.bytes += len(name) + overhead
}

// next dequeues the next message, or returns nil if the queue is empty.
func (p *pending) next() *wire.Control {
	switch {
	case len(p.ordered) > 0:
		m := shift(&p.ordered)
		p.bytes -= size(m)
		return m
	case len(p.records.items) > 0:
		return p.nextRecords()
	case len(p.names) > 0:
		m := &wire.Control{Kind: &wire.Control_Want{Want: &wire.Want{Names: p.names}}}
		for _, name := range p.names {
			p.bytes -= len(name) + overhead
		}
		p.names, p.wants = nil, nil
		return m
	case p.digest != nil:
		m := p.digest
		p.digest = nil
		p.bytes -= size(m)
		return m
	case p.heartbeat:
		p.heartbeat = false
		return heartbeat()
	case len(p.data) > 0:
		message := shift(&p.data)
		p.waiting -= len(message) + overhead
		return &wire.Control{Kind: &wire.Control_Data{Data: &wire.Data{Message: message}}}
	}
	return nil
}

// shift removes and returns the first element of a queue. The queue retains neither that element nor, once it is empty, its array.
func shift[T any](queue *[]T) T {
	first := (*queue)[0]
	clear((*queue)[:1])
	if *queue = (*queue)[1:]; len(*queue) == 0 {
		*queue = nil
	}
	return first
}

func (p *pending) nextRecords() *wire.Control {
	items, taken, n := p.records.items, 0, 0
	for n < len(items) && (n == 0 || taken+items[n].bytes <= recordsChunk) {
		taken += items[n].bytes
		n++
	}
	out := make([]*wire.SignedRecord, n)
	for i := range out {
		out[i] = items[i].record
	}
	p.records.drop(n)
	p.bytes -= taken
	return recordsOf(out)
}

// identify extracts name, key and version from a marshalled Record without decoding the rest. As in proto3, the last occurrence of a field
// wins.
func identify(record []byte) (key recordKey, version uint64, ok bool) {
	for len(record) > 0 {
		field, kind, n := protowire.ConsumeTag(record)
		if n < 0 {
			return recordKey{}, 0, false
		}
		record = record[n:]
		m := protowire.ConsumeFieldValue(field, kind, record)
		if m < 0 {
			return recordKey{}, 0, false
		}
		switch {
		case field == 1 && kind == protowire.BytesType:
			b, _ := protowire.ConsumeBytes(record)
			key.name = string(b)
		case field == 3 && kind == protowire.BytesType:
			b, _ := protowire.ConsumeBytes(record)
			key.key = string(b)
		case field == 5 && kind == protowire.VarintType:
			version, _ = protowire.ConsumeVarint(record)
		}
		record = record[m:]
	}
	return key, version, key.name != ""
}

func size(m *wire.Control) int { return proto.Size(m) + overhead }

func recordsOf(r []*wire.SignedRecord) *wire.Control {
	return &wire.Control{Kind: &wire.Control_Records{Records: &wire.Records{Records: r}}}
}

func heartbeat() *wire.Control {
	return &wire.Control{Kind: &wire.Control_Heartbeat{Heartbeat: &wire.Heartbeat{}}}
}

func goodbye(reason string) *wire.Control {
	return &wire.Control{Kind: &wire.Control_Goodbye{Goodbye: &wire.Goodbye{Reason: reason}}}
}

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
		delete(q.index, q.items[i].key)
		q.items[i] = waiting{}
	}
	q.items, q.first = q.items[n:], q.first+n
}
