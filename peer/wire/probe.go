package wire

import (
	"encoding/binary"
	"net/netip"
)

// A probe tests whether datagrams of its size reach a weave port. A host may be checked before it has joined a network, so probes are not
// authenticated. The answer is shorter than any request.
//
//	Request, 64 bytes or more               Answer, 38 bytes
//	 0      1      2..3   4..19    20..      0      1      2..3   4..19    20..35    36..37
//	+------+------+------+-------+------+   +------+------+------+-------+---------+------+
//	| 5    | 0    | 0  0 | token | zero |   | 5    | 1    | 0  0 | token | address | port |
//	+------+------+------+-------+------+   +------+------+------+-------+---------+------+
//
// address and port are the source of the request, big endian, with IPv4 mapped to IPv6.
const (
	TypeProbe = 5

	MinProbeLen = 64 // bytes
	answerLen   = 38 // bytes
)

// ProbeToken matches an answer to its request.
type ProbeToken [16]byte

// AppendProbe appends a request of size bytes, but at least MinProbeLen.
func AppendProbe(dst []byte, token ProbeToken, size int) []byte {
	dst = append(append(dst, TypeProbe, 0, 0, 0), token[:]...)
	return append(dst, make([]byte, max(size, MinProbeLen)-4-len(token))...)
}

// AppendProbeAnswer appends the answer to a request that came from the given address. ok is false if question is not a probe request.
func AppendProbeAnswer(dst, question []byte, from netip.AddrPort) (answer []byte, ok bool) {
	if typ, _, ok := MessageType(question); !ok || typ != TypeProbe {
		return dst, false
	}
	dst = append(append(dst, TypeProbe, 1, 0, 0), question[4:20]...)
	a := from.Addr().As16()
	return binary.BigEndian.AppendUint16(append(dst, a[:]...), from.Port()), true
}

// ParseProbeAnswer parses an answer.
func ParseProbeAnswer(b []byte) (token ProbeToken, from netip.AddrPort, ok bool) {
	if len(b) != answerLen || b[0] != TypeProbe || b[1] != 1 || b[2]|b[3] != 0 {
		return token, from, false
	}
	copy(token[:], b[4:])
	addr := netip.AddrFrom16([16]byte(b[20:36])).Unmap()
	return token, netip.AddrPortFrom(addr, binary.BigEndian.Uint16(b[36:])), true
}
