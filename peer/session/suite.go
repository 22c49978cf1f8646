package session

import (
	"crypto/cipher"
	"reflect"

	"golang.org/x/crypto/chacha20poly1305"

	"weave.example/weave/peer/session/gcm"
)

// PublicKey is the X25519 public key that identifies a peer.
type PublicKey = [32]byte

// Suite selects the cipher of a session's data messages and the prologue of its handshake. The initiator chooses it and sends it as byte 1
// of messages 1 and 2.
type Suite uint8

const (
	// SuiteWireGuard is unmodified WireGuard, with ChaCha20-Poly1305 (RFC 8439).
	SuiteWireGuard Suite = 0
	// SuiteAESGCM is the same handshake with its own prologue, and AES-256-GCM (NIST SP 800-38D) for data. It is faster on processors with
	// AES instructions; without them it is slow and not constant-time.
	SuiteAESGCM Suite = 1
	// SuiteClear is the same handshake with a third prologue, and unprotected data that anyone on the path can read and modify. Both ends
	// must have asked for it.
	SuiteClear Suite = 2
)

// The prologue is hashed into the handshake first, so two peers with different prologues never agree on a key. The whitepaper defines
// WireGuard's in section 5.4.
const (
	prologueWireGuard = "WireGuard v1 zx2c4 Jason@zx2c4.com"
	prologueAESGCM    = "weave v1 WireGuard with AES-256-GCM"
	prologueClear     = "weave v1 WireGuard with data in clear"
)

// String returns the name of the suite for status output.
func (s Suite) String() string {
	switch s {
	case SuiteWireGuard:
		return "chacha20-poly1305"
	case SuiteAESGCM:
		return "aes-256-gcm"
	case SuiteClear:
		return "clear"
	}
	return "unknown"
}

func (s Suite) known() bool { return s <= SuiteClear }

func (s Suite) prologue() []byte {
	switch s {
	case SuiteAESGCM:
		return []byte(prologueAESGCM)
	case SuiteClear:
		return []byte(prologueClear)
	}
	return []byte(prologueWireGuard)
}

// aead returns the suite's cipher for one direction. All suites use the same nonce: four zero bytes and the little-endian counter. The
// counter never repeats, which is all that GCM requires.
func (s Suite) aead(key *[32]byte, standard bool) (cipher.AEAD, error) {
	switch s {
	case SuiteAESGCM:
		if standard {
			return gcm.NewStandard(key)
		}
		return gcm.New(key)
	case SuiteClear:
		return &clearText{}, nil
	}
	return chacha20poly1305.New(key[:])
}

// clearText is a cipher.AEAD that does not protect anything. Its tag is all zeros and is not checked.
type clearText struct{ _ byte }

func (*clearText) NonceSize() int { return 12 }
func (*clearText) Overhead() int  { return TagLen }

func (*clearText) Seal(dst, _, plaintext, _ []byte) []byte {
	dst = append(dst, plaintext...)
	return append(dst, make([]byte, TagLen)...)
}

func (*clearText) Open(dst, _, sealed, _ []byte) ([]byte, error) {
	if len(sealed) < TagLen {
		return nil, ErrForged
	}
	return append(dst, sealed[:len(sealed)-TagLen]...), nil
}

// wipeObject wipes a cipher's key by zeroing the struct that c points to. The cipher must not be in use.
func wipeObject(c any) {
	if v := reflect.ValueOf(c); v.Kind() == reflect.Pointer && !v.IsNil() {
		v.Elem().SetZero()
	}
}
