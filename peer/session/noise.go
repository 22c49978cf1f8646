package session

import (
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"io"
	"reflect"
	"unsafe"

	"github.com/flynn/noise"
	"golang.org/x/crypto/chacha20poly1305"
	"golang.org/x/crypto/curve25519"
	"golang.zx2c4.com/wireguard/tai64n"
)

// pskPlacement puts the pre-shared key at the end of message 2: the "psk2" in Noise_IKpsk2_25519_ChaChaPoly_BLAKE2s.
const pskPlacement = 2

var errHandshake = errors.New("handshake message is not authentic")

// transport holds the keys that a finished handshake yields.
type transport struct {
	send, receive [32]byte
}

// handshake is one side of one Noise_IKpsk2 exchange, from message 1 to the keys. It is used once and wiped.
type handshake struct {
	state   *noise.HandshakeState
	suite   Suite
	residue *residue
}

// noiseSide holds what all our handshakes share.
type noiseSide struct {
	static noise.DHKey
	rand   io.Reader
}

func newNoiseSide(private [32]byte, rand io.Reader) (noiseSide, error) {
	public, err := curve25519.X25519(private[:], curve25519.Basepoint)
	if err != nil {
		return noiseSide{}, err
	}
	return noiseSide{static: noise.DHKey{Private: append([]byte(nil), private[:]...), Public: public}, rand: rand}, nil
}

// begin starts a handshake. An initiator passes the peer and the pre-shared key; a responder passes nil and learns them later.
func (n noiseSide) begin(suite Suite, prologue []byte, peer *PublicKey, psk *[32]byte) (*handshake, error) {
	left := &residue{}
	cfg := noise.Config{
		CipherSuite: noise.NewCipherSuite(left, left, noise.HashBLAKE2s),
		Random:      n.rand, Pattern: noise.HandshakeIK, Initiator: peer != nil,
		Prologue: prologue, PresharedKeyPlacement: pskPlacement, StaticKeypair: n.static,
	}
	if peer != nil {
		cfg.PeerStatic = append([]byte(nil), peer[:]...)
		cfg.PresharedKey = psk[:]
	}
	state, err := noise.NewHandshakeState(cfg)
	if err != nil {
		return nil, err
	}
	return &handshake{state: state, suite: suite, residue: left}, nil
}

// initiate appends the Noise part of message 1 to msg.
func (h *handshake) initiate(msg []byte, at tai64n.Timestamp) ([]byte, error) {
	out, _, _, err := h.state.WriteMessage(msg, at[:])
	return out, err
}

// accept reads the Noise part of message 1 and returns its sender and timestamp.
func (h *handshake) accept(msg []byte) (peer PublicKey, at tai64n.Timestamp, err error) {
	payload, _, _, err := h.state.ReadMessage(nil, msg)
	if err != nil || len(payload) != len(at) {
		return peer, at, errHandshake
	}
	copy(peer[:], h.state.PeerStatic())
	copy(at[:], payload)
	return peer, at, nil
}

// respond appends the Noise part of message 2 to msg and returns the transport keys.
func (h *handshake) respond(msg []byte, psk *[32]byte) ([]byte, *transport, error) {
	if err := h.state.SetPresharedKey(psk[:]); err != nil {
		return nil, nil, err
	}
	out, fromInitiator, fromResponder, err := h.state.WriteMessage(msg, nil)
	if err != nil {
		return nil, nil, err
	}
	return out, takeKeys(fromResponder, fromInitiator), nil
}

// finish reads the Noise part of message 2. After an error the handshake can still accept the real response, because an eavesdropper that
// sees our index can forge one and must not be able to break the handshake.
func (h *handshake) finish(msg []byte) (*transport, error) {
	// The library does not roll back after a failed Diffie-Hellman, which a low-order ephemeral key causes (RFC 7748, section 6.1). Such a
	// key fails with every private key, so test it before touching the state.
	kept := *h.residue
	if _, err := h.residue.DH(h.state.LocalEphemeral().Private, msg[:32]); err != nil {
		h.residue.wipeBack(kept)
		return nil, errHandshake
	}
	_, fromInitiator, fromResponder, err := h.state.ReadMessage(nil, msg)
	if err != nil || fromInitiator == nil {
		h.residue.wipeBack(kept)
		return nil, errHandshake
	}
	return takeKeys(fromInitiator, fromResponder), nil
}

func takeKeys(send, receive *noise.CipherState) *transport {
	t := &transport{send: send.UnsafeKey(), receive: receive.UnsafeKey()}
	*send, *receive = noise.CipherState{}, noise.CipherState{} // the residue wipes their ciphers
	return t
}

// wipe zeroes the handshake's secrets. It uses reflection, because the library keeps the chaining key and the pre-shared key in unexported
// fields and cannot wipe them. The static key belongs to the Machine and stays. Copies that hash functions left on the heap are out of
// reach.
func (h *handshake) wipe() {
	if h == nil || h.state == nil {
		return
	}
	h.residue.wipe()
	state := reflect.ValueOf(h.state).Elem()
	wipeBytes(state.FieldByName("psk"))
	symmetric := state.FieldByName("ss")
	for _, name := range [...]string{"ck", "h", "prevCK", "prevH"} {
		wipeBytes(symmetric.FieldByName(name))
	}
	*h.state = noise.HandshakeState{}
	h.state = nil
}

func wipeBytes(b reflect.Value) {
	if b.Len() > 0 {
		clear(unsafe.Slice((*byte)(b.UnsafePointer()), b.Len()))
	}
}

// residue implements noise.DHFunc and noise.CipherFunc for one handshake. It behaves like the library's own, but tracks every secret
// that they create (ephemeral key, shared secrets, one cipher per step), so that all can be wiped.
type residue struct {
	secrets [][]byte
	ciphers []cipher.AEAD
}

func (r *residue) wipe() { r.wipeBack(residue{}) }

// wipeBack wipes the secrets created since the state kept, so that forged messages do not accumulate them. That is safe because the library
// creates a new cipher for the next message.
func (r *residue) wipeBack(kept residue) {
	for _, s := range r.secrets[len(kept.secrets):] {
		clear(s)
	}
	for _, c := range r.ciphers[len(kept.ciphers):] {
		wipeObject(c)
	}
	*r = kept
}

func (r *residue) GenerateKeypair(random io.Reader) (noise.DHKey, error) {
	key, err := noise.DH25519.GenerateKeypair(random)
	r.secrets = append(r.secrets, key.Private)
	return key, err
}

func (r *residue) DH(private, public []byte) ([]byte, error) {
	shared, err := noise.DH25519.DH(private, public)
	r.secrets = append(r.secrets, shared)
	return shared, err
}

func (r *residue) DHLen() int { return noise.DH25519.DHLen() }

func (r *residue) DHName() string { return noise.DH25519.DHName() }

func (r *residue) Cipher(key [32]byte) noise.Cipher {
	aead, err := chacha20poly1305.New(key[:])
	if err != nil { // the key length is right, so only FIPS 140 mode fails, and then nothing here works
		panic("session: " + err.Error())
	}
	r.ciphers = append(r.ciphers, aead)
	return noiseCipher{aead}
}

func (r *residue) CipherName() string { return noise.CipherChaChaPoly.CipherName() }

// noiseCipher implements noise.Cipher with ChaCha20-Poly1305, as in section 12.3 of the Noise specification.
type noiseCipher struct{ aead cipher.AEAD }

func (c noiseCipher) Encrypt(out []byte, n uint64, ad, plaintext []byte) []byte {
	return c.aead.Seal(out, noiseNonce(n), plaintext, ad)
}

func (c noiseCipher) Decrypt(out []byte, n uint64, ad, ciphertext []byte) ([]byte, error) {
	return c.aead.Open(out, noiseNonce(n), ciphertext, ad)
}

func noiseNonce(n uint64) []byte {
	return binary.LittleEndian.AppendUint64(make([]byte, 4, chacha20poly1305.NonceSize), n)
}
