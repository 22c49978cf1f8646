package session

import (
	"crypto/hkdf"
	"fmt"
	stdhash "hash"

	"golang.org/x/crypto/blake2s"
)

// exportSalt separates exported keys from all other uses of HKDF in this package.
const exportSalt = "weave v1 exported keying material"

// Export fills out with keying material for another use, in the manner of RFC 5705. The material is the same at both ends, and differs for
// each label and each handshake. It reveals neither the transport keys nor the material of other labels. It is as secret as the handshake
// in every suite, including SuiteClear.
//
// Export returns ErrExpired once the keypair is zeroed, and an error if out is longer than 8160 bytes.
func (k *Keypair) Export(label string, out []byte) error {
	defer k.leaveSealing()
	if !k.sealing.enter() {
		return ErrExpired
	}
	material, err := hkdf.Expand(newBLAKE2s, k.exporter[:], label, len(out))
	if err != nil {
		return fmt.Errorf("session: export %q: %w", label, err)
	}
	copy(out, material)
	clear(material)
	return nil
}

// newExporter derives the secret behind Export from the two transport keys. Both ends put the initiator's first.
func newExporter(initiator bool, send, receive *[32]byte) (out [32]byte, err error) {
	if !initiator {
		send, receive = receive, send
	}
	both := append(append(make([]byte, 0, 64), send[:]...), receive[:]...)
	defer clear(both)
	secret, err := hkdf.Extract(newBLAKE2s, both, []byte(exportSalt))
	if err != nil {
		return out, fmt.Errorf("session: derive the exporter: %w", err)
	}
	copy(out[:], secret)
	clear(secret)
	return out, nil
}

// newBLAKE2s returns the handshake's hash function in the form that HKDF takes.
func newBLAKE2s() stdhash.Hash {
	h, err := blake2s.New256(nil)
	if err != nil { // fails only for a key that is too long, and there is no key
		panic("session: " + err.Error())
	}
	return h
}
