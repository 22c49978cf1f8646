package inetsum

import (
	"encoding/binary"
	"math/bits"
)

// Add adds b to the sum s. b must start at an even offset of the summed data. An odd last byte is padded with zero.
func Add(s uint64, b []byte) uint64 {
	var carry uint64
	for len(b) >= 32 {
		s, carry = bits.Add64(s, binary.BigEndian.Uint64(b), 0)
		s, carry = bits.Add64(s, binary.BigEndian.Uint64(b[8:]), carry)
		s, carry = bits.Add64(s, binary.BigEndian.Uint64(b[16:]), carry)
		s, carry = bits.Add64(s, binary.BigEndian.Uint64(b[24:]), carry)
		s, carry = bits.Add64(s, 0, carry)
		s += carry
		b = b[32:]
	}
	for len(b) >= 8 {
		s, carry = bits.Add64(s, binary.BigEndian.Uint64(b), 0)
		s += carry
		b = b[8:]
	}
	var rest uint64
	if len(b) >= 4 {
		rest = uint64(binary.BigEndian.Uint32(b))
		b = b[4:]
	}
	if len(b) >= 2 {
		rest += uint64(binary.BigEndian.Uint16(b))
		b = b[2:]
	}
	if len(b) == 1 {
		rest += uint64(b[0]) << 8
	}
	s, carry = bits.Add64(s, rest, 0)
	return s + carry
}

// Fold reduces a one's complement sum to 16 bits.
func Fold(s uint64) uint16 {
	half := uint32((s + bits.RotateLeft64(s, 32)) >> 32) // the upper half gets both halves and their carry
	return uint16((half + bits.RotateLeft32(half, 16)) >> 16)
}

// Checksum returns the checksum of b, starting from the sum s. It is 0 for a message that includes its correct checksum.
func Checksum(s uint64, b []byte) uint16 { return ^Fold(Add(s, b)) }

// NonZero is like Checksum, but returns 0xffff for zero, which means "no checksum" in UDP (RFC 768). The kernel completes TCP's partial
// checksums in the same way (skb_checksum_help).
func NonZero(s uint64, b []byte) uint16 {
	if c := Checksum(s, b); c != 0 {
		return c
	}
	return 0xffff
}

// Adjust updates the checksum at the start of field (RFC 1624, equation 3). change is the sum of the new bytes and of the
// complement of the old ones, below 1<<63.
func Adjust(field []byte, change uint64) {
	binary.BigEndian.PutUint16(field, ^Fold(uint64(^binary.BigEndian.Uint16(field))+change))
}

// Change returns the argument of Adjust for replacing an address by another of the same family.
func Change(old, next []byte) (change uint64) {
	for i := 0; i < len(old); i += 4 {
		change += uint64(^binary.BigEndian.Uint32(old[i:])) + uint64(binary.BigEndian.Uint32(next[i:]))
	}
	return change
}
