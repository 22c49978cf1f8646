package peer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"

	"weave.example/weave/internal/util/spelling"
)

// Records make up most of the control traffic: a peer republishes all its links whenever one changes. Package proto would allocate an
// object and strings for each link, only for them to be copied. This file therefore parses records directly, by the rules of the wire
// format (protobuf.dev, "Encoding"): the last occurrence of a field wins, a field of an unexpected type is skipped like an unknown one, and
// strings must be UTF-8.

var errEncoding = errors.New("invalid protobuf")

// field is one field of a message. kind says whether value or bytes is set.
type field struct {
	number protowire.Number
	kind   protowire.Type
	value  uint64 // of VarintType and Fixed64Type
	bytes  []byte // of BytesType
}

// eachField calls take for each field of a message, and stops at the first error.
func eachField(b []byte, take func(f field) error) error {
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 || number > protowire.MaxValidNumber {
			return errEncoding
		}
		b = b[n:]
		f := field{number: number, kind: kind}
		switch kind {
		case protowire.VarintType:
			f.value, n = protowire.ConsumeVarint(b)
		case protowire.Fixed64Type:
			f.value, n = protowire.ConsumeFixed64(b)
		case protowire.BytesType:
			f.bytes, n = protowire.ConsumeBytes(b)
		default:
			n = protowire.ConsumeFieldValue(number, kind, b)
		}
		if n < 0 {
			return errEncoding
		}
		if err := take(f); err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

// is reports whether the field has the given number and wire type.
func (f *field) is(number protowire.Number, kind protowire.Type) bool {
	return f.number == number && f.kind == kind
}

// text stores the field as a string that shares the message's memory.
func (f *field) text(into *string) error {
	if !utf8.Valid(f.bytes) {
		return errEncoding
	}
	*into = unsafe.String(unsafe.SliceData(f.bytes), len(f.bytes))
	return nil
}

// span stores the position of the field's string within whole.
func (f *field) span(into *textSpan, whole string) error {
	var s string
	if err := f.text(&s); err != nil || s == "" {
		*into = textSpan{}
		return err
	}
	from := uintptr(unsafe.Pointer(unsafe.StringData(s))) - uintptr(unsafe.Pointer(unsafe.StringData(whole)))
	*into = textSpan{uint16(from), uint16(len(s))}
	return nil
}

// parseRecord parses and validates a marshalled Record of at most maxRecordBytes. The record's strings share memory with raw, which must
// not be modified afterwards.
func parseRecord(raw []byte) (Record, error) {
	p := recordParser{text: unsafe.String(unsafe.SliceData(raw), len(raw))}
	if err := eachField(raw, p.count); err != nil {
		return Record{}, fmt.Errorf("%w: %w", ErrBadRecord, err)
	}
	if p.addresses > maxAddresses || p.links > maxLinks {
		return Record{}, fmt.Errorf("%w: too many addresses or links", ErrBadRecord)
	}
	if p.secrets > MaxSecrets {
		return Record{}, fmt.Errorf("%w: too many passwords", ErrBadRecord)
	}
	p.record.Addresses = slices.Grow(p.record.Addresses, p.addresses)
	p.record.Secrets = slices.Grow(p.record.Secrets, p.secrets)
	p.record.Links = Links{make([]linkRow, 0, RoundCapacity(p.links)), p.text}
	if err := eachField(raw, p.take); err != nil {
		return Record{}, fmt.Errorf("%w: %w", ErrBadRecord, err)
	}
	return p.record, p.check()
}

// recordParser holds a partly parsed record.
type recordParser struct {
	record                    Record
	text                      string // the whole marshalled record
	addresses, links, secrets int
	name, key                 []byte
	port                      uint32
}

// count is the first pass: it counts the elements of the record's lists.
func (p *recordParser) count(f field) error {
	switch {
	case f.is(6, protowire.BytesType):
		p.addresses++
	case f.is(7, protowire.BytesType):
		p.links++
	case f.is(10, protowire.Fixed64Type):
		p.secrets++
	case f.is(10, protowire.BytesType):
		if len(f.bytes)%8 != 0 {
			return errEncoding
		}
		p.secrets += len(f.bytes) / 8
	}
	return nil
}

// take is the second pass: it stores one field.
func (p *recordParser) take(f field) error {
	switch r := &p.record; {
	case f.is(1, protowire.BytesType):
		p.name = f.bytes
	case f.is(2, protowire.BytesType):
		return f.text(&r.Nickname)
	case f.is(3, protowire.BytesType):
		p.key = f.bytes
	case f.is(4, protowire.Fixed64Type):
		r.Incarnation = f.value
	case f.is(5, protowire.VarintType):
		r.Version = f.value
	case f.is(6, protowire.BytesType):
		r.Addresses = append(r.Addresses, "")
		return f.text(&r.Addresses[len(r.Addresses)-1])
	case f.is(7, protowire.BytesType):
		r.Links.rows = append(r.Links.rows, linkRow{})
		return r.Links.rows[len(r.Links.rows)-1].parse(f.bytes, p.text)
	case f.is(8, protowire.VarintType):
		r.Capabilities = Capability(f.value)
	case f.is(9, protowire.VarintType):
		p.port = uint32(f.value)
	case f.is(10, protowire.Fixed64Type):
		r.Secrets = append(r.Secrets, SecretID(f.value))
	case f.is(10, protowire.BytesType): // packed; count has checked the length
		for id := range slices.Chunk(f.bytes, 8) {
			r.Secrets = append(r.Secrets, SecretID(binary.LittleEndian.Uint64(id)))
		}
	case f.is(11, protowire.VarintType):
		r.MTU = uint16(min(uint32(f.value), math.MaxUint16))
	case f.is(12, protowire.BytesType):
		r.TunnelKey = TunnelKey{}
		if len(f.bytes) == len(r.TunnelKey) { // an unusable key disables the kernel path but does not reject the peer
			r.TunnelKey = TunnelKey(f.bytes)
		}
	case f.is(13, protowire.VarintType):
		r.Tenure.Settled = f.value
	case f.is(14, protowire.VarintType):
		r.Tenure.Started = f.value
	case f.is(15, protowire.Fixed64Type):
		r.Tenure.Rival = f.value
	case f.is(16, protowire.VarintType):
		r.Ephemeral = time.Duration(uint32(f.value)) * time.Second
	}
	return nil
}

// check validates the parsed fields and completes the record.
func (p *recordParser) check() error {
	r := &p.record
	var ok bool
	if r.Name, ok = nameFromBytes(p.name); !ok {
		return fmt.Errorf("%w: name", ErrBadRecord)
	}
	if len(p.key) != KeyLen {
		return fmt.Errorf("%w: key", ErrBadRecord)
	}
	copy(r.Key[:], p.key)
	if p.port > math.MaxUint16 || len(r.Nickname) > maxNickname {
		return fmt.Errorf("%w: port or nickname", ErrBadRecord)
	}
	r.Nickname = strings.Clone(spelling.Printable(r.Nickname, maxNickname, spelling.ControlsMarked)) // it may outlive the record
	r.Port = uint16(p.port)
	if slices.ContainsFunc(r.Addresses, badAddress) {
		return fmt.Errorf("%w: address", ErrBadRecord)
	}
	for l := range r.Links.All() {
		if l.Peer.IsZero() || badAddress(l.Address) || badAddress(l.Observed) {
			return fmt.Errorf("%w: link", ErrBadRecord)
		}
	}
	return nil
}
