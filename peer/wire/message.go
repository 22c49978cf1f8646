package wire

import (
	"encoding/binary"
)

// The four messages of WireGuard, as laid out in section 5.4 of its paper. All integers are little endian. Byte 1 of the first two messages
// is zero in WireGuard; here it selects the suite of the handshake.
//
//	Initiation, 148 bytes                            Response, 92 bytes
//	 0      1      2..3   4..7                        0      1      2..3   4..7     8..11
//	+------+------+------+----------+                +------+------+------+--------+----------+
//	| 1    |suite | 0  0 | sender   |                | 2    |suite | 0  0 | sender | receiver |
//	+------+------+------+----------+                +------+------+------+--------+----------+
//	| 8..39    ephemeral, clear     |                | 12..43   ephemeral, clear              |
//	| 40..87   static, sealed       |                | 44..59   nothing, sealed               |
//	| 88..115  TAI64N, sealed       |                | 60..75   mac1                          |
//	| 116..131 mac1                 |                | 76..91   mac2                          |
//	| 132..147 mac2                 |                +----------------------------------------+
//	+-------------------------------+
//
//	Cookie reply, 64 bytes                           Data, 16 + plaintext + 16 bytes
//	 0      1..3       4..7                           0      1..3       4..7       8..15
//	+------+----------+-----------+                  +------+----------+----------+-----------+
//	| 3    | 0  0  0  | receiver  |                  | 4    | 0  0  0  | receiver | counter   |
//	+------+----------+-----------+                  +------+----------+----------+-----------+
//	| 8..31    nonce              |                  | 16..     sealed plaintext, then tag    |
//	| 32..63   cookie, sealed     |                  +----------------------------------------+
//	+-----------------------------+
const (
	TypeInitiation = 1
	TypeResponse   = 2
	TypeCookie     = 3
	TypeData       = 4

	InitiationLen = 148 // bytes
	ResponseLen   = 92  // bytes
	CookieLen     = 64  // bytes

	DataHeaderLen = 16                     // bytes before the sealed plaintext of a data message
	TagLen        = 16                     // bytes of the authentication tag after it, in every suite
	DataOverhead  = DataHeaderLen + TagLen // bytes that a data message adds to its plaintext

	// LightBit in byte LightAt is the highest bit of the counter. It marks a light data message: one of a low-volume flow, which may
	// overtake other messages.
	LightAt  = 15
	LightBit = 0x80
)

// The suites of a handshake, as byte 1 of the initiation and the response.
const (
	SuiteWireGuard = 0 // ChaCha20-Poly1305, exactly WireGuard's
	SuiteAESGCM    = 1 // AES-256-GCM with its own Noise prologue, between two weave peers
	SuiteClear     = 2 // unprotected data, with its own prologue; both ends must allow it
)

// MessageType returns the type and suite that a datagram claims. ok is false unless it is one of the four messages or a probe request, with
// a known suite, zero reserved bytes and a valid length.
func MessageType(b []byte) (typ, suite uint8, ok bool) {
	if len(b) < 4 || b[2]|b[3] != 0 {
		return 0, 0, false
	}
	typ, suite = b[0], b[1]
	switch typ {
	case TypeInitiation:
		ok = len(b) == InitiationLen && suite <= SuiteClear
	case TypeResponse:
		ok = len(b) == ResponseLen && suite <= SuiteClear
	case TypeCookie:
		ok = len(b) == CookieLen && suite == 0
	case TypeData:
		ok = len(b) >= DataOverhead && suite == 0
	case TypeProbe:
		ok = len(b) >= MinProbeLen && suite == 0
	}
	return typ, suite, ok
}

// ReceiverIndex returns the index by which a response, cookie reply or data message identifies the receiver's handshake or key. ok is false
// for anything else, including an initiation.
func ReceiverIndex(b []byte) (index uint32, ok bool) {
	typ, _, ok := MessageType(b)
	if !ok {
		return 0, false
	}
	switch typ {
	case TypeResponse:
		return binary.LittleEndian.Uint32(b[8:]), true
	case TypeCookie, TypeData:
		return binary.LittleEndian.Uint32(b[4:]), true
	}
	return 0, false
}

// ShuttingDown is the Goodbye reason of a daemon that is stopping. Its peers expect it back soon.
const ShuttingDown = "peer is shutting down"
