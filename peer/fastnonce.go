package peer

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"weave.example/weave/peer/wire"
)

// fastNonces makes the nonces of heartbeats. A nonce is its send time and 64 zero bits, encrypted as one block. Nobody else can make one,
// and it is recognized however late it is echoed.
type fastNonces struct {
	rand  io.Reader
	block cipher.Block // nil before the first nonce
	began time.Time
}

// at returns the nonce of a heartbeat that is sent now.
func (n *fastNonces) at(now time.Time) (nonce wire.FastNonce) {
	if n.block == nil {
		var key [16]byte
		if _, err := io.ReadFull(n.rand, key[:]); err != nil {
			panic(fmt.Sprintf("peer: no randomness for heartbeats: %v", err))
		}
		n.block, _ = aes.NewCipher(key[:]) // fails only for another length
		n.began = now
	}
	binary.BigEndian.PutUint64(nonce[:], uint64(now.Sub(n.began)))
	n.block.Encrypt(nonce[:], nonce[:])
	return nonce
}

// sent returns when a nonce was sent, or the zero time if it is not ours.
func (n *fastNonces) sent(nonce wire.FastNonce) time.Time {
	if n.block == nil {
		return time.Time{}
	}
	if n.block.Decrypt(nonce[:], nonce[:]); binary.BigEndian.Uint64(nonce[8:]) != 0 {
		return time.Time{}
	}
	return n.began.Add(time.Duration(binary.BigEndian.Uint64(nonce[:])))
}
