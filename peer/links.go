package peer

import (
	"iter"
	"math"
	"slices"
	"strings"
	"time"
)

// Link is one connection listed in a peer's record.
type Link struct {
	Peer        Name
	Outbound    bool          // the record's peer dialled
	Established bool          // the data path answers
	RTT         time.Duration // of the data path, quantised; 0 = not measured
	Address     string        // remote address of the control connection, "ip:port"
	Observed    string        // where the data path reaches Peer, "ip:port", unless Peer's record lists that address
	Stream      bool          // the data path runs inside the control connection
	Trusted     bool          // the record's peer is willing to send unencrypted data to Peer
}

// Links is the immutable list of links in a record. Every peer holds every record, so links dominate the memory that a network needs. This
// packed form takes a third of the space of a []Link.
type Links struct {
	rows []linkRow
	text string // backs the addresses
}

// linkRow is a Link without pointers.
type linkRow struct {
	rtt               uint32 // microseconds
	address, observed textSpan
	peer              Name
	flags             uint8
}

// textSpan is a substring of Links.text, which is at most maxRecordBytes long.
type textSpan struct{ from, length uint16 }

// The flags of a linkRow.
const (
	linkOutbound = 1 << iota
	linkEstablished
	linkStream
	linkTrusted
)

// MakeLinks packs a list of links. Round-trip times are truncated to whole microseconds that fit in 32 bits. Addresses beyond a total of 64
// KiB are omitted, as they would not fit in a record.
func MakeLinks(list ...Link) Links {
	var text strings.Builder
	span := func(s string) textSpan {
		if text.Len()+len(s) > math.MaxUint16 {
			return textSpan{}
		}
		at := textSpan{uint16(text.Len()), uint16(len(s))}
		text.WriteString(s)
		return at
	}
	rows := make([]linkRow, 0, RoundCapacity(len(list)))
	for _, l := range list {
		row := linkRow{
			rtt: uint32(min(max(l.RTT.Microseconds(), 0), math.MaxUint32)), address: span(l.Address), observed: span(l.Observed), peer: l.Peer,
		}
		row.set(linkOutbound, l.Outbound)
		row.set(linkEstablished, l.Established)
		row.set(linkStream, l.Stream)
		row.set(linkTrusted, l.Trusted)
		rows = append(rows, row)
	}
	return Links{rows, text.String()}
}

// Len returns the number of links.
func (l Links) Len() int { return len(l.rows) }

// At returns link i. Its strings share memory with those of the other links.
func (l Links) At(i int) Link {
	r := &l.rows[i]
	return Link{
		Peer: r.peer, Outbound: r.is(linkOutbound), Established: r.is(linkEstablished), RTT: time.Duration(r.rtt) * time.Microsecond,
		Address: l.part(r.address), Observed: l.part(r.observed), Stream: r.is(linkStream), Trusted: r.is(linkTrusted),
	}
}

// Peer returns the peer at the other end of link i.
func (l Links) Peer(i int) Name { return l.rows[i].peer }

// All returns an iterator over the links.
func (l Links) All() iter.Seq[Link] {
	return func(yield func(Link) bool) {
		for i := range l.rows {
			if !yield(l.At(i)) {
				return
			}
		}
	}
}

// Equal reports whether both lists have the same links in the same order.
func (l Links) Equal(o Links) bool {
	return l.equal(o, func(x, y uint32) bool { return x == y })
}

// equalButTimes is like Equal but ignores differences between two measured round-trip times.
func (l Links) equalButTimes(o Links) bool {
	return l.equal(o, func(x, y uint32) bool { return x == y || x != 0 && y != 0 })
}

func (l Links) equal(o Links, times func(x, y uint32) bool) bool {
	return slices.EqualFunc(l.rows, o.rows, func(x, y linkRow) bool {
		return x.peer == y.peer && x.flags == y.flags && times(x.rtt, y.rtt) &&
			l.part(x.address) == o.part(y.address) && l.part(x.observed) == o.part(y.observed)
	})
}

func (l Links) part(s textSpan) string { return l.text[s.from:][:s.length] }

func (r *linkRow) is(flag uint8) bool { return r.flags&flag != 0 }

func (r *linkRow) set(flag uint8, on bool) {
	r.flags &^= flag
	if on {
		r.flags |= flag
	}
}
