//go:build !amd64

package gcm

import "crypto/cipher"

// New returns an AEAD for key. It fails only if the standard library refuses AES.
func New(key *[32]byte) (cipher.AEAD, error) { return NewStandard(key) }

// Vectors reports whether New uses this package's assembly, which exists only for amd64.
func Vectors() bool { return false }

// Check compares the assembly with known answers on amd64. Elsewhere it returns nil.
func Check() error { return nil }
