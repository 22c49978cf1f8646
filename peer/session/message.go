package session

import (
	"encoding/binary"
	"errors"
)

// The four messages of the WireGuard whitepaper, section 5.4. Integers are little endian. Byte 1 of messages 1 and 2 is zero in WireGuard
// and holds the Suite here, so suite 0 is identical to WireGuard.
//
//	1 handshake initiation, 148 bytes
//	 0     1       2    4        8           40                88           116     132     148
//	 +-----+-------+----+--------+-----------+-----------------+------------+-------+-------+
//	 | 1   | suite | 0  | sender | ephemeral | static + tag    | time + tag | mac1  | mac2  |
//	 +-----+-------+----+--------+-----------+-----------------+------------+-------+-------+
//
//	2 handshake response, 92 bytes
//	 0     1       2    4        8          12          44      60      76      92
//	 +-----+-------+----+--------+----------+-----------+-------+-------+-------+
//	 | 2   | suite | 0  | sender | receiver | ephemeral | tag   | mac1  | mac2  |
//	 +-----+-------+----+--------+----------+-----------+-------+-------+-------+
//
//	3 cookie reply, 64 bytes
//	 0     1            4          8       32             64
//	 +-----+------------+----------+-------+--------------+
//	 | 3   | 0          | receiver | nonce | cookie + tag |
//	 +-----+------------+----------+-------+--------------+
//
//	4 data, 32 bytes and more
//	 0     1            4          8         16
//	 +-----+------------+----------+---------+------------------+
//	 | 4   | 0          | receiver | counter | ciphertext + tag |
//	 +-----+------------+----------+---------+------------------+
const (
	typeInitiation = 1
	typeResponse   = 2
	typeCookie     = 3
	typeData       = 4

	initiationLen = 148
	responseLen   = 92
	cookieLen     = 64

	macLen = 16
)

const (
	// HeaderLen is the length of a data message before its ciphertext.
	HeaderLen = 16
	// TagLen is the length of the authentication tag behind the ciphertext.
	TagLen = 16
	// Overhead is what Seal adds to a plaintext.
	Overhead = HeaderLen + TagLen
)

var (
	errLayout = errors.New("wrong length or type")
	errSuite  = errors.New("unknown suite")
)

// handshakeMessage is a parsed message 1 or 2. Its slice points into the datagram.
type handshakeMessage struct {
	suite    Suite
	sender   uint32
	receiver uint32 // only in message 2
	noise    []byte // the Noise message: everything between the indexes and the MACs
}

// cookieReply is message 3.
type cookieReply struct {
	receiver uint32
	nonce    []byte
	cookie   []byte
}

// parseHandshake parses message 1 or 2.
func parseHandshake(b []byte) (m handshakeMessage, err error) {
	switch {
	case len(b) == initiationLen && b[0] == typeInitiation:
		m.noise = b[8:116]
	case len(b) == responseLen && b[0] == typeResponse:
		m.receiver, m.noise = binary.LittleEndian.Uint32(b[8:]), b[12:60]
	default:
		return m, errLayout
	}
	m.suite, m.sender = Suite(b[1]), binary.LittleEndian.Uint32(b[4:])
	switch {
	case b[2] != 0 || b[3] != 0:
		return m, errLayout
	case !m.suite.known():
		return m, errSuite
	}
	return m, nil
}

func parseCookie(b []byte) (cookieReply, error) {
	if len(b) != cookieLen || binary.LittleEndian.Uint32(b) != typeCookie {
		return cookieReply{}, errLayout
	}
	return cookieReply{receiver: binary.LittleEndian.Uint32(b[4:]), nonce: b[8:32], cookie: b[32:]}, nil
}

// newInitiation returns the start of message 1, to which the Noise message is appended.
func newInitiation(suite Suite, sender uint32) []byte {
	b := make([]byte, 8, initiationLen)
	b[0], b[1] = typeInitiation, byte(suite)
	binary.LittleEndian.PutUint32(b[4:], sender)
	return b
}

// newResponse returns the start of message 2, to which the Noise message is appended.
func newResponse(suite Suite, sender, receiver uint32) []byte {
	b := make([]byte, 12, responseLen)
	b[0], b[1] = typeResponse, byte(suite)
	binary.LittleEndian.PutUint32(b[4:], sender)
	binary.LittleEndian.PutUint32(b[8:], receiver)
	return b
}

// newCookieReply returns the start of message 3 with space for the nonce. The sealed cookie is appended to it.
func newCookieReply(receiver uint32) []byte {
	b := make([]byte, 32, cookieLen)
	b[0] = typeCookie
	binary.LittleEndian.PutUint32(b[4:], receiver)
	return b
}
