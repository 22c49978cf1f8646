package gcm

import "crypto/cipher"

// assemblyWays returns the implementations in assembly that this processor can run or emulate, by name.
func assemblyWays() map[string]way {
	suffix := ""
	if emulated {
		suffix = " emulated"
	}
	w := map[string]way{}
	if hasWide {
		w["512 bits"+suffix] = func(key *[32]byte) cipher.AEAD { return newVectors(key, false) }
	}
	if hasNarrow {
		w["256 bits"+suffix] = func(key *[32]byte) cipher.AEAD { return newVectors(key, true) }
	}
	return w
}
