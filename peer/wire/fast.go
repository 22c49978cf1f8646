package wire

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
)

// FastNonce identifies a heartbeat. It is 16 random bytes, new for each one.
type FastNonce [16]byte

// FastHeartbeat is the content of a heartbeat on the kernel path. Its frame is not authenticated, so the receiver trusts none of it. The
// receiver only echoes the nonce over its session with the named peer, which recognises its own nonces.
//
//	 0..3      4..9   10..25
//	+---------+------+-------+- - - - -+- - - - - - -
//	| "wvf1"  | name | nonce | reports | zero padding
//	+---------+------+-------+- - - - -+- - - - - - -
//
// Each report is the name of its receiver, followed by a FAST plaintext.
type FastHeartbeat struct {
	Name  [6]byte // of the sender
	Nonce FastNonce
}

var fastMagic = []byte("wvf1")

const fastHeartbeatLen = 4 + 6 + 16

// AppendFastHeartbeat appends the payload of a heartbeat's frame.
func AppendFastHeartbeat(dst []byte, b FastHeartbeat) []byte {
	dst = append(dst, fastMagic...)
	dst = append(dst, b.Name[:]...)
	return append(dst, b.Nonce[:]...)
}

// ParseFastHeartbeat parses what follows the Ethernet header in a heartbeat's frame.
func ParseFastHeartbeat(payload []byte) (b FastHeartbeat, ok bool) {
	if len(payload) < fastHeartbeatLen || !bytes.Equal(payload[:4], fastMagic) {
		return b, false
	}
	copy(b.Name[:], payload[4:])
	copy(b.Nonce[:], payload[10:])
	return b, true
}

// AppendCarriedReport appends a report for one peer to a heartbeat.
func AppendCarriedReport(dst []byte, r FastReport, key *[32]byte, from, to [6]byte) []byte {
	return AppendFastReport(append(dst, to[:]...), r, key, from, to)
}

// CarriedReportLen is the number of bytes that AppendCarriedReport appends.
const CarriedReportLen = 6 + fastLen

// CarriedReport returns the FAST plaintext for the peer to in a heartbeat's payload, or nil if there is none.
func CarriedReport(payload []byte, to [6]byte) []byte {
	for rest := payload[min(fastHeartbeatLen, len(payload)):]; len(rest) >= CarriedReportLen; rest = rest[CarriedReportLen:] {
		if Kind(rest[6]) != KindFast { // the padding
			return nil
		}
		if [6]byte(rest) == to {
			return rest[6:CarriedReportLen]
		}
	}
	return nil
}

// FastState is the state of the kernel path at one end.
type FastState uint8

// States of a FastReport.
const (
	FastOff FastState = iota
	FastProbing
	FastOn
)

// FastReport tells a peer the state of the kernel path at the sender. It has its own authentication tag, because between trusted hosts the
// session itself may be unprotected.
//
//	FAST        alone in its plaintext
//	 0      1       2..17   18..33
//	+------+-------+-------+-------+
//	| 7    | flags | nonce | tag   |
//	+------+-------+-------+-------+
//	flags: bits 0 and 1 the state, bit 2 proven, bit 3 idle
//	tag: the first half of HMAC-SHA-256 over the names of sender and receiver and bytes 0 to 17, keyed by FastKey
type FastReport struct {
	State  FastState
	Proven bool      // the sender's heartbeats are known to arrive
	Idle   bool      // the sender keeps the path only while the receiver needs it
	Nonce  FastNonce // of the latest heartbeat that the sender got from the receiver; zero if none
}

const (
	fastLen    = 34
	fastSigned = 18
	fastStates = 3 // mask
	fastProven = 1 << 2
	fastIdle   = 1 << 3
)

// AppendFastReport appends the plaintext of r from one peer to another.
func AppendFastReport(dst []byte, r FastReport, key *[32]byte, from, to [6]byte) []byte {
	flags := byte(r.State) & fastStates
	if r.Proven {
		flags |= fastProven
	}
	if r.Idle {
		flags |= fastIdle
	}
	start := len(dst)
	dst = append(dst, byte(KindFast), flags)
	dst = append(dst, r.Nonce[:]...)
	return append(dst, fastTag(dst[start:], key, from, to)...)
}

// ParseFastReport parses a plaintext for which Joiner.Add returned KindFast. ok is false unless the tag proves that the peer from sent it
// to the peer to.
func ParseFastReport(plaintext []byte, key *[32]byte, from, to [6]byte) (r FastReport, ok bool) {
	if len(plaintext) < fastLen || Kind(plaintext[0]) != KindFast {
		return r, false
	}
	if !hmac.Equal(fastTag(plaintext[:fastSigned], key, from, to), plaintext[fastSigned:fastLen]) {
		return r, false
	}
	r = FastReport{State: FastState(plaintext[1] & fastStates), Proven: plaintext[1]&fastProven != 0, Idle: plaintext[1]&fastIdle != 0}
	copy(r.Nonce[:], plaintext[2:])
	return r, r.State <= FastOn
}

func fastTag(signed []byte, key *[32]byte, from, to [6]byte) []byte {
	m := hmac.New(sha256.New, key[:])
	m.Write(from[:])
	m.Write(to[:])
	m.Write(signed)
	return m.Sum(nil)[:fastLen-fastSigned]
}

// FastKey derives the key for two peers' reports from the X25519 shared secret of their long-term keys.
func FastKey(shared []byte) (key [32]byte) {
	m := hmac.New(sha256.New, []byte("weave kernel path v1"))
	m.Write(shared)
	return [32]byte(m.Sum(nil))
}
