package pcapng

import (
	"encoding/binary"
	"net/netip"
	"strings"
	"time"
)

const maxText = 8 << 10 // bytes; longer texts are cut

var order = binary.LittleEndian

// A Block is one part of a file.
type Block interface {
	// Append appends the block's encoding to b.
	Append(b []byte) []byte
}

// Section starts a file.
type Section struct{ Application string }

// Append implements Block.
func (s Section) Append(b []byte) []byte {
	const kind, magic, version, unknownLength, application = 0x0a0d0d0a, 0x1a2b3c4d, 1, 0xffffffff, 4
	start := len(b)
	b = words(b, kind, 0, magic, version, unknownLength, unknownLength)
	return finish(text(b, application, s.Application), start)
}

// Interface describes where packets are captured.
type Interface struct {
	Name, Description string
	Filter            string // in tcpdump's syntax
	Snaplen           int
}

// Append implements Block.
func (i Interface) Append(b []byte) []byte {
	const kind, ethernet, name, description, resolution, filter, nanoseconds = 1, 1, 2, 3, 9, 11, 9
	start := len(b)
	b = words(b, kind, 0, ethernet, uint32(i.Snaplen))
	b = text(text(b, name, i.Name), description, i.Description)
	b = option(b, resolution, []byte{nanoseconds})
	if i.Filter != "" {
		b = option(b, filter, append([]byte{0}, clean(i.Filter)...)) // 0: a text, not a program
	}
	return finish(b, start)
}

// Packet is a captured frame.
type Packet struct {
	Interface int
	Time      time.Time
	Data      []byte
	Length    int // of the whole frame
	Outbound  bool
	Comment   string
}

// Append implements Block.
func (p Packet) Append(b []byte) []byte {
	const kind, comment, flags, inbound, outbound = 6, 1, 2, 1, 2
	start := len(b)
	b = timestamp(words(b, kind, 0, uint32(p.Interface)), p.Time)
	b = padded(words(b, uint32(len(p.Data)), uint32(p.Length)), p.Data)
	direction := []byte{inbound, 0, 0, 0}
	if p.Outbound {
		direction[0] = outbound
	}
	return finish(option(text(b, comment, p.Comment), flags, direction), start)
}

// Name gives an address a name.
type Name struct {
	Address netip.Addr
	Name    string
}

// Append implements Block.
func (n Name) Append(b []byte) []byte {
	const kind, v4, v6 = 4, 1, 2
	start, record := len(b), uint16(v6)
	if n.Address.Is4() {
		record = v4
	}
	value := append(n.Address.AsSlice(), clean(n.Name)+"\x00"...)
	return finish(option(words(b, kind, 0), record, value), start) // records are laid out like options
}

// Statistics holds an interface's counters at the end of a capture.
type Statistics struct {
	Interface          int
	Time               time.Time
	Delivered, Dropped uint64 // packets that passed the filter, and are in the file or not
}

// Append implements Block.
func (s Statistics) Append(b []byte) []byte {
	const kind, received, dropped, delivered = 5, 4, 5, 8 // Wireshark shows only isb_ifdrop as dropped
	start := len(b)
	b = timestamp(words(b, kind, 0, uint32(s.Interface)), s.Time)
	b = option(b, received, order.AppendUint64(nil, s.Delivered+s.Dropped))
	b = option(b, dropped, order.AppendUint64(nil, s.Dropped))
	return finish(option(b, delivered, order.AppendUint64(nil, s.Delivered)), start)
}

func words(b []byte, values ...uint32) []byte {
	for _, v := range values {
		b = order.AppendUint32(b, v)
	}
	return b
}

func timestamp(b []byte, t time.Time) []byte {
	return words(b, uint32(t.UnixNano()>>32), uint32(t.UnixNano()))
}

func padded(b, value []byte) []byte {
	return append(append(b, value...), make([]byte, -len(value)&3)...)
}

func option(b []byte, code uint16, value []byte) []byte {
	return padded(order.AppendUint16(order.AppendUint16(b, code), uint16(len(value))), value)
}

// text appends an option, unless its value is empty.
func text(b []byte, code uint16, value string) []byte {
	if value == "" {
		return b
	}
	return option(b, code, []byte(clean(value)))
}

// clean returns s as UTF-8 of limited length, without zero bytes.
func clean(s string) string {
	return strings.ToValidUTF8(strings.ReplaceAll(s[:min(len(s), maxText)], "\x00", "?"), "?")
}

// finish ends the options of the block at b[start:], and writes its length at both ends.
func finish(b []byte, start int) []byte {
	length := uint32(len(b) - start + 8)
	order.PutUint32(b[start+4:], length)
	return words(b, 0, length)
}
