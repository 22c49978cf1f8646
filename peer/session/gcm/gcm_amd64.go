package gcm

import (
	"crypto/cipher"
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"unsafe"

	"golang.org/x/sys/cpu"
)

const (
	blockLen  = 16
	maxLength = 1<<36 - 32 // SP 800-38D, 5.2.1.1: 2^39-256 bits
	// stretch is how many blocks wide_amd64.s hashes between reductions. More would gain about 1%, and each costs 16 bytes per key.
	stretch = 32
	// narrowPowers is how many powers narrow_amd64.s uses: for sixteen blocks and the lengths.
	narrowPowers = 17
)

var errOpen = errors.New("gcm: message authentication failed")

// schedule is the expanded key. The assembly depends on its layout. It pads the last blocks of a message with zeros to a whole batch, and
// so reads past powers into rounds. Those bytes are multiplied by zero.
type schedule struct {
	// powers[i] is H^(stretch-i) for the hash key H (SP 800-38D, 6.4), byte-reversed and multiplied by x. For narrow_amd64.s, the first
	// eight entries hold sums instead; see fillSums.
	powers [stretch][blockLen]byte
	rounds [15][blockLen]byte
}

// These fail to compile if the layout differs from what the assembly expects.
var (
	_ [unsafe.Offsetof(schedule{}.powers)]byte = [0]byte{}
	_ [unsafe.Offsetof(schedule{}.rounds)]byte = [512]byte{}
)

// vectors implements cipher.AEAD with 512-bit or 256-bit vectors. It contains no pointer, so zeroing it wipes the key.
type vectors struct {
	s      schedule
	narrow bool // 256 bits
}

// New returns an AEAD for key. It fails only if the standard library refuses AES.
func New(key *[32]byte) (cipher.AEAD, error) {
	if Vectors() {
		return newVectors(key, !hasWide), nil
	}
	return NewStandard(key)
}

// Vectors reports whether New uses this package's assembly. The processor must support it, and Check must succeed.
func Vectors() bool { return (hasWide || hasNarrow) && Check() == nil }

// Package cpu checks that both the processor and the operating system support the wide registers. It reports VAES and VPCLMULQDQ only
// together with AVX-512, so hasNarrow reads CPUID itself.
var (
	hasAVX512 = cpu.X86.HasBMI2 && cpu.X86.HasAVX512F && cpu.X86.HasAVX512BW && cpu.X86.HasAVX512DQ && cpu.X86.HasAVX512VL
	hasWide   = cpu.X86.HasAES && cpu.X86.HasAVX2 && hasAVX512 && cpu.X86.HasAVX512VAES && cpu.X86.HasAVX512VPCLMULQDQ
	hasNarrow = cpu.X86.HasAES && cpu.X86.HasAVX2 && features()&vaesVPCLMULQDQ == vaesVPCLMULQDQ
)

const vaesVPCLMULQDQ = 1<<9 | 1<<10 // bits in the result of features

func newVectors(key *[32]byte, narrow bool) *vectors {
	v := &vectors{narrow: narrow}
	expand(&v.s.rounds, key)
	if narrow {
		v.s.fillPowers(narrowPowers)
		v.s.fillSums()
	} else {
		v.s.fillPowers(stretch)
	}
	return v
}

// fillPowers makes n descending powers of the hash key from the round keys; the
// last one is the hash key itself.
func (s *schedule) fillPowers(n int) {
	var zeros, key [blockLen]byte
	defer func() { clear(key[:]) }()
	encrypt(&s.rounds, &key, &zeros)
	high, low := binary.BigEndian.Uint64(key[:]), binary.BigEndian.Uint64(key[8:])
	carry := -(high >> 63) // all ones where the shift overflows
	high, low = high<<1|low>>63, low<<1
	high ^= carry & 0xc200000000000000
	low ^= carry & 1
	last := stretch - 1
	h := &s.powers[last]
	binary.LittleEndian.PutUint64(h[:], low)
	binary.LittleEndian.PutUint64(h[8:], high)
	for i := last - 1; i > last-n; i-- {
		multiply(&s.powers[i], &s.powers[i+1], h)
	}
}

// fillSums stores the XOR of the halves of each of the last sixteen powers in the entries that narrow_amd64.s leaves unused. Each entry
// holds two sums, in the order of multiplication.
func (s *schedule) fillSums() {
	for i := range 8 {
		at := stretch - 16 + i/2*4 + i%2
		for half, power := range [2]*[blockLen]byte{&s.powers[at], &s.powers[at+2]} {
			sum := binary.LittleEndian.Uint64(power[:]) ^ binary.LittleEndian.Uint64(power[8:])
			binary.LittleEndian.PutUint64(s.powers[i][8*half:], sum)
		}
	}
}

// standard returns the standard library's AEAD, for calls that the assembly does not cover. The key is the first two round keys.
func (v *vectors) standard() cipher.AEAD {
	var key [32]byte
	defer func() { clear(key[:]) }()
	copy(key[:], v.s.rounds[0][:])
	copy(key[blockLen:], v.s.rounds[1][:])
	c, err := NewStandard(&key)
	if err != nil {
		panic(err) // any 32-byte key is valid
	}
	return c
}

// NonceSize implements cipher.AEAD.
func (v *vectors) NonceSize() int { return nonceLen }

// Overhead implements cipher.AEAD.
func (v *vectors) Overhead() int { return tagLen }

// Seal implements cipher.AEAD.
func (v *vectors) Seal(dst, nonce, plaintext, additional []byte) []byte {
	if len(additional) > 0 || len(nonce) != nonceLen || len(plaintext) > maxLength {
		return v.standard().Seal(dst, nonce, plaintext, additional)
	}
	n := len(plaintext)
	out, room := grow(dst, n+tagLen)
	checkOverlap(room[:n], plaintext)
	tag := (*[tagLen]byte)(room[n:])
	v.run(true, &room[0], unsafe.SliceData(plaintext), n, (*[nonceLen]byte)(nonce), tag)
	return out
}

// Open implements cipher.AEAD.
func (v *vectors) Open(dst, nonce, message, additional []byte) ([]byte, error) {
	if len(additional) > 0 || len(nonce) != nonceLen || len(message) > maxLength+tagLen {
		return v.standard().Open(dst, nonce, message, additional)
	}
	if len(message) < tagLen {
		return nil, errOpen
	}
	n := len(message) - tagLen
	var tag, want [tagLen]byte
	copy(want[:], message[n:]) // before room overwrites it
	out, room := grow(dst, n)
	checkOverlap(room, message[:n])
	v.run(false, unsafe.SliceData(room), &message[0], n, (*[nonceLen]byte)(nonce), &tag)
	if subtle.ConstantTimeCompare(tag[:], want[:]) != 1 {
		clear(room)
		return nil, errOpen
	}
	return out, nil
}

// run seals or opens n bytes from src to dst, which may be the same, and makes the
// tag.
func (v *vectors) run(sealing bool, dst, src *byte, n int, nonce *[nonceLen]byte, tag *[tagLen]byte) {
	if v.narrow && n < blockLen { // the narrow code accesses a whole block that ends with the message
		var room [2 * blockLen]byte
		message := room[blockLen:][:n]
		copy(message, unsafe.Slice(src, n))
		v.whole(sealing, &room[blockLen], &room[blockLen], n, nonce, tag)
		copy(unsafe.Slice(dst, n), message)
		return
	}
	v.whole(sealing, dst, src, n, nonce, tag)
}

func (v *vectors) whole(sealing bool, dst, src *byte, n int, nonce *[nonceLen]byte, tag *[tagLen]byte) {
	switch {
	case v.narrow && sealing:
		sealNarrow(&v.s, dst, src, n, nonce, tag)
	case v.narrow:
		openNarrow(&v.s, dst, src, n, nonce, tag)
	case sealing:
		sealWide(&v.s, dst, src, n, nonce, tag)
	default:
		openWide(&v.s, dst, src, n, nonce, tag)
	}
}

// grow extends dst by n bytes and returns all of it and the new part.
func grow(dst []byte, n int) (all, room []byte) {
	if total := len(dst) + n; cap(dst) >= total {
		all = dst[:total]
	} else {
		all = make([]byte, total)
		copy(all, dst)
	}
	return all, all[len(dst):]
}

// checkOverlap panics unless out and in are disjoint or start at the same byte, as cipher.AEAD requires.
func checkOverlap(out, in []byte) {
	if len(out) == 0 || len(in) == 0 || &out[0] == &in[0] {
		return
	}
	a, b := uintptr(unsafe.Pointer(&out[0])), uintptr(unsafe.Pointer(&in[0]))
	if a < b+uintptr(len(in)) && b < a+uintptr(len(out)) {
		panic("gcm: input and output overlap")
	}
}
