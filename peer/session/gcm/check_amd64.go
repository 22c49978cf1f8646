package gcm

import (
	"bytes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"
)

// A knownAnswer is the SHA-256 digest of a sealed message. Key, nonce and plaintext come from pattern.
type knownAnswer struct {
	length int // of the plaintext
	digest string
}

// knownAnswers were computed with OpenSSL.
var knownAnswers = []knownAnswer{
	{0, "3eca1cc53da753ced311a6621cc04be9081d9d0aab7756a1c4e84d1e57489d7f"},    // only a tag
	{13, "aadea5496fdc9218064a284bd8e01380aa156f31387d940d4480c9da28479d66"},   // a partial block
	{223, "1d378f5bdb6473d560deee1a668cb91cdf911302f2d4f64d23f9b5aa42b2ef54"},  // every kind of tail, and no batch
	{224, "70bebeffb69737e3a8fda47b00bb9f0e062cf40474ed0d72386160a911dea3ad"},  // the first narrow batch, and no tail
	{256, "b58990d4158580e443eb303b36c153f640c6e46c0b41c7e5084955c78c1c7da6"},  // one wide batch, and no tail
	{512, "fbb2007c80b4d99fca0c4b5f09e764545dc13ff8dba26f6e0efade82b659b6b3"},  // the lengths begin a stretch
	{767, "8d51ae6777c2a99b978c3cf3026feb8c513e03f0d1ded602a5153ca398e3aca1"},  // the longest wide tail begins a stretch
	{1503, "3b2ff0e7669cb0f8098fa44568f7c775348d956843ae4fc9c2443e066255fde9"}, // the loops, and the longest narrow tail
	{4200, "7cbeb74c0a7c65c18250e0c1d99dd4f3de18bbb93378c01385c1c05effc0ca04"}, // a carry out of the counter's low byte
}

var checkOnce = sync.OnceValue(checkAssembly)

// Check compares the assembly for this processor, if any, with known answers. After an error, New returns the standard library's AEAD.
// The comparison runs once, at the first call of Check, New or Vectors.
func Check() error { return checkOnce() }

func checkAssembly() error {
	if !hasWide && !hasNarrow {
		return nil
	}
	key := [32]byte(pattern(32))
	return checkAnswers(newVectors(&key, !hasWide))
}

// checkAnswers returns an error for the first known answer that c does not give.
func checkAnswers(c cipher.AEAD) error {
	for _, answer := range knownAnswers {
		if err := answer.check(c); err != nil {
			return fmt.Errorf("gcm: known answer for %d bytes: %w", answer.length, err)
		}
	}
	return nil
}

func (a knownAnswer) check(c cipher.AEAD) error {
	nonce := pattern(nonceLen)
	plain := pattern(a.length)
	sealed := c.Seal(nil, nonce, plain, nil)
	digest := sha256.Sum256(sealed)
	if hex.EncodeToString(digest[:]) != a.digest {
		return errors.New("seal: wrong ciphertext or tag")
	}
	opened, err := c.Open(nil, nonce, sealed, nil)
	if err != nil {
		return errors.New("open: valid tag refused")
	}
	if !bytes.Equal(opened, plain) {
		return errors.New("open: wrong plaintext")
	}
	sealed[len(sealed)-1] ^= 1
	if _, err := c.Open(nil, nonce, sealed, nil); err == nil {
		return errors.New("open: forged tag accepted")
	}
	return nil
}

// pattern returns n bytes that count up from n, modulo 251. The period is prime, so that neighbouring batches differ.
func pattern(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte((n + i) % 251)
	}
	return b
}
