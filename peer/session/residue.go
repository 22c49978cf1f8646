package session

import (
	"crypto/cipher"
	"encoding/binary"
	"io"

	"github.com/flynn/noise"
	"golang.org/x/crypto/chacha20poly1305"
)

// residue implements the Diffie-Hellman and cipher functions for one handshake. It behaves like the library's own, but tracks every secret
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

// GenerateKeypair implements noise.DHFunc.
func (r *residue) GenerateKeypair(random io.Reader) (noise.DHKey, error) {
	key, err := noise.DH25519.GenerateKeypair(random)
	r.secrets = append(r.secrets, key.Private)
	return key, err
}

// DH implements noise.DHFunc.
func (r *residue) DH(private, public []byte) ([]byte, error) {
	shared, err := noise.DH25519.DH(private, public)
	r.secrets = append(r.secrets, shared)
	return shared, err
}

// DHLen implements noise.DHFunc.
func (r *residue) DHLen() int { return noise.DH25519.DHLen() }

// DHName implements noise.DHFunc.
func (r *residue) DHName() string { return noise.DH25519.DHName() }

// Cipher implements noise.CipherFunc.
func (r *residue) Cipher(key [32]byte) noise.Cipher {
	aead, err := chacha20poly1305.New(key[:])
	if err != nil { // the key length is right, so only FIPS 140 mode fails, and then nothing here works
		panic("session: " + err.Error())
	}
	r.ciphers = append(r.ciphers, aead)
	return noiseCipher{aead}
}

// CipherName implements noise.CipherFunc.
func (r *residue) CipherName() string { return noise.CipherChaChaPoly.CipherName() }

// noiseCipher is ChaCha20-Poly1305 as the Noise specification (section 12.3) uses it.
type noiseCipher struct{ aead cipher.AEAD }

// Encrypt implements noise.Cipher.
func (c noiseCipher) Encrypt(out []byte, n uint64, ad, plaintext []byte) []byte {
	return c.aead.Seal(out, noiseNonce(n), plaintext, ad)
}

// Decrypt implements noise.Cipher.
func (c noiseCipher) Decrypt(out []byte, n uint64, ad, ciphertext []byte) ([]byte, error) {
	return c.aead.Open(out, noiseNonce(n), ciphertext, ad)
}

func noiseNonce(n uint64) []byte {
	return binary.LittleEndian.AppendUint64(make([]byte, 4, chacha20poly1305.NonceSize), n)
}
