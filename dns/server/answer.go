package server

import (
	"encoding/binary"
	"errors"
	"slices"
	"time"

	mdns "github.com/miekg/dns"
)

// question is the key of a cached upstream answer.
type question struct {
	text string // name in lower case, type and class, as on the wire
	bits byte   // the client's DO, AD and CD bits, which can change the answer
}

const (
	bitAD = 0x20 // AD and CD as in the header's fourth byte
	bitCD = 0x10
	bitDO = 0x01 // a position used only in question.bits
)

// key returns the cache key of q.
func (q *query) key() question {
	var room [headerLen + 256]byte
	text := append(room[:0], q.question...)
	for i, b := range text[:len(text)-4] { // length bytes are below 'A' and stay unchanged
		if b >= 'A' && b <= 'Z' {
			text[i] = b + 'a' - 'A'
		}
	}
	k := question{text: string(text), bits: q.head[3] & (bitAD | bitCD)}
	if q.do {
		k.bits |= bitDO
	}
	return k
}

// message returns the query to send upstream, without an ID.
func (q *query) message() (*mdns.Msg, error) {
	var m mdns.Msg
	if err := m.Unpack(q.replyHead(nil, 0)); err != nil {
		return nil, err
	}
	ask := &mdns.Msg{Question: m.Question}
	ask.RecursionDesired = true
	ask.CheckingDisabled, ask.AuthenticatedData = q.head[3]&bitCD != 0, q.head[3]&bitAD != 0
	ask.SetEdns0(ownUDP, q.do)
	return ask, nil
}

// upstreamAnswer is an immutable answer from an upstream server.
type upstreamAnswer struct {
	wire []byte   // the message, without OPT
	ttls []uint16 // offsets of the TTL fields in wire
	at   time.Time
	ends time.Time // when the answer expires
}

var errTooLarge = errors.New("answer exceeds the maximum message size")

// newUpstreamAnswer packs the answer m, received at now, for the cache. It modifies m.
func newUpstreamAnswer(m *mdns.Msg, asked []mdns.Question, now time.Time) (*upstreamAnswer, error) {
	extra := slices.DeleteFunc(slices.Clone(m.Extra), func(rr mdns.RR) bool { return rr.Header().Rrtype == mdns.TypeOPT })
	m.Extra, m.Question, m.Compress = extra, asked, true
	wire, err := m.Pack()
	if err != nil {
		return nil, err
	}
	if len(wire) > maxMessage {
		return nil, errTooLarge
	}
	f := &upstreamAnswer{wire: append([]byte(nil), wire...), at: now, ends: now.Add(lifetime(m))}
	_, at, err := mdns.UnpackDomainName(wire, headerLen)
	for at += 4; err == nil && at < len(wire); {
		var rr mdns.RR
		if rr, at, err = mdns.UnpackRR(wire, at); err == nil {
			f.ttls = append(f.ttls, uint16(at-int(rr.Header().Rdlength)-6)) // the 4-byte TTL precedes the 2-byte length
		}
	}
	return f, err
}

// reply adapts the answer to q, in at most limit bytes. It copies the query's ID and letter case, subtracts the answer's age from the TTLs,
// and adds an OPT record if q has one.
func (f *upstreamAnswer) reply(q *query, out []byte, now time.Time, limit int) []byte {
	out = append(out[:0], f.wire...)
	copy(out, q.head[:2])
	copy(out[headerLen:], q.question)
	out[2] = 0x80 | q.head[2]&0x01 | out[2]&0x02 // QR set, AA clear, RD from the query, TC kept
	out[3] = 0x80 | out[3]&0x3f                  // recursion available
	age := uint32(max(now.Sub(f.at), 0) / time.Second)
	for _, at := range f.ttls {
		ttl := binary.BigEndian.Uint32(out[at:])
		binary.BigEndian.PutUint32(out[at:], ttl-min(age, ttl))
	}
	if out = q.appendOPT(out, 0); len(out) <= limit {
		return out
	}
	var m mdns.Msg
	if m.Unpack(out) != nil { // the OPT record made the message too long
		return q.fail(out, rcodeServFail)
	}
	m.Compress = true
	return pack(&m, limit)
}
