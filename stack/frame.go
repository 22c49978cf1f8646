package stack

import (
	"encoding/binary"
	"fmt"
)

// MAC is an Ethernet address in wire order (IEEE 802.3 section 3.2.3).
type MAC [6]byte

// String formats the address as six colon-separated pairs of hex digits.
func (m MAC) String() string {
	return fmt.Sprintf("%02x:%02x:%02x:%02x:%02x:%02x", m[0], m[1], m[2], m[3], m[4], m[5])
}

// IsMulticast reports whether the group bit is set. That includes the broadcast address.
func (m MAC) IsMulticast() bool { return m[0]&1 != 0 }

// Internally a MAC is the low 48 bits of an integer, with the first byte on the wire highest.
const (
	macBroadcast = 0xffff_ffff_ffff
	macGroupBit  = 1 << 40
)

func (m MAC) bits() uint64 {
	return uint64(m[0])<<40 | uint64(m[1])<<32 | uint64(m[2])<<24 | uint64(m[3])<<16 | uint64(m[4])<<8 | uint64(m[5])
}

func macFromBits(v uint64) MAC {
	return MAC{byte(v >> 40), byte(v >> 32), byte(v >> 24), byte(v >> 16), byte(v >> 8), byte(v)}
}

// EtherTypes that the switch inspects (IANA "IEEE 802 Numbers").
const (
	EtherTypeIPv4 = 0x0800
	EtherTypeARP  = 0x0806
	EtherTypeVLAN = 0x8100 // customer tag, IEEE 802.1Q
	EtherTypeIPv6 = 0x86dd
	EtherTypeQinQ = 0x88a8 // service tag, IEEE 802.1ad
)

// HeaderLen is the length of an untagged Ethernet header. Frames here have no frame check sequence.
const HeaderLen = 14

const (
	tagLen  = 4 // a VLAN tag: type (2), priority and identifier (2)
	maxTags = 2
)

// VLAN holds the identifiers of up to two tags, the outer one in the upper 12 of 24 bits. Zero means untagged, which includes a
// priority-only tag (identifier 0), as in IEEE 802.1Q.
type VLAN uint32

// Frame is a view of the bytes of one Ethernet frame. Accessors neither copy the frame nor panic; they return the zero value if it is too
// short. It is safe for concurrent reads.
//
//	0        6        12     (+4 per tag)
//	+--------+--------+------+----------------+
//	| dst    | src    | type | payload ...    |
//	+--------+--------+------+----------------+
type Frame []byte

// Valid reports whether the header, including tags, is complete.
func (f Frame) Valid() bool {
	if len(f) < HeaderLen {
		return false
	}
	if t := binary.BigEndian.Uint16(f[12:]); t != EtherTypeVLAN && t != EtherTypeQinQ {
		return true
	}
	return f.PayloadOffset() > 0
}

// Dst returns the destination address.
func (f Frame) Dst() MAC {
	if len(f) < HeaderLen {
		return MAC{}
	}
	return MAC(f[0:6])
}

// Src returns the source address.
func (f Frame) Src() MAC {
	if len(f) < HeaderLen {
		return MAC{}
	}
	return MAC(f[6:12])
}

// IsMulticast reports whether the destination is a group or the broadcast address.
func (f Frame) IsMulticast() bool { return len(f) >= HeaderLen && f[0]&1 != 0 }

// IsBroadcast reports whether the destination is the broadcast address.
func (f Frame) IsBroadcast() bool { return len(f) >= HeaderLen && f.dstBits() == macBroadcast }

// EtherType returns the type after up to two VLAN tags, or 0 if the header is truncated. Values up to 1500 are IEEE 802.3 lengths. With
// three or more tags it returns the third tag's type.
func (f Frame) EtherType() uint16 {
	t, _, _ := f.header()
	return t
}

// VLAN returns the identifiers of up to two tags.
func (f Frame) VLAN() VLAN {
	_, v, _ := f.header()
	return v
}

// PayloadOffset returns the offset of the payload after up to two tags, or 0 if the header is truncated.
func (f Frame) PayloadOffset() int {
	_, _, n := f.header()
	return n
}

// Payload returns the bytes after the header, or nil if the header is truncated. The result aliases the frame.
func (f Frame) Payload() []byte {
	_, _, n := f.header()
	if n == 0 {
		return nil
	}
	return f[n:]
}

// header parses the header with its tags. offset is 0 if the header is truncated.
func (f Frame) header() (etherType uint16, vlan VLAN, offset int) {
	if len(f) < HeaderLen {
		return 0, 0, 0
	}
	offset = HeaderLen
	etherType = binary.BigEndian.Uint16(f[12:])
	for range maxTags {
		if etherType != EtherTypeVLAN && etherType != EtherTypeQinQ {
			break
		}
		if len(f) < offset+tagLen {
			return 0, 0, 0
		}
		vlan = vlan<<12 | VLAN(binary.BigEndian.Uint16(f[offset:])&0xfff)
		etherType = binary.BigEndian.Uint16(f[offset+2:])
		offset += tagLen
	}
	return etherType, vlan, offset
}

// dstBits and srcBits require a frame of at least HeaderLen bytes.
func (f Frame) dstBits() uint64 { return binary.BigEndian.Uint64(f[0:8]) >> 16 }
func (f Frame) srcBits() uint64 { return binary.BigEndian.Uint64(f[6:14]) >> 16 }
