package gcm

import (
	"crypto/aes"
	"crypto/cipher"
	"reflect"
)

const (
	nonceLen = 12
	tagLen   = 16
)

// NewStandard makes the standard library's AES-256-GCM.
func NewStandard(key *[32]byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key[:])
	if err != nil {
		return nil, err
	}
	// GCM copies the key schedule, so wipe the original.
	defer reflect.ValueOf(block).Elem().SetZero()
	return cipher.NewGCM(block)
}
