package control

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"sync"

	"github.com/flynn/noise"
)

// After the handshake the stream consists of frames, each holding one Noise transport message:
//
//	 0        2                              2+length
//	+--------+------------------------- - - -+
//	| length | ciphertext and tag            |
//	+--------+------------------------- - - -+
//
//	         plaintext:
//	          0       1
//	         +-------+---------------- - - -+
//	         | flags | part of a message    |
//	         +-------+---------------- - - -+
//
// length is big endian. Bit 0 of flags means that more parts follow. The joined parts form one protobuf Control message. Nonces count from
// 0 in each direction; the listener's nonce 0 is used by the accept packet. Both ends rekey a direction after every rekeyEvery transport
// messages (Noise, section 11.3), so the position in the stream is the only state.
const (
	tagLen     = 16
	flagMore   = 1 << 0
	maxPart    = noise.MaxMsgLen - tagLen - 1
	rekeyEvery = 1 << 16

	// MaxMessage is the maximum size of a protobuf message in bytes, in either direction.
	MaxMessage = 10 << 20
)

var (
	errTooLong  = fmt.Errorf("message longer than %d bytes", MaxMessage)
	errFrame    = errors.New("malformed frame")
	errNotAuth  = errors.New("frame did not authenticate")
	errNoNonces = errors.New("connection has used up its nonces")
)

// half is one direction of a connection.
type half struct {
	cs    *noise.CipherState
	rekey uint64      // messages between rekeys
	buf   []byte      // one frame's plaintext or ciphertext, borrowed from pool
	pool  *bufferPool // nil: buffers are allocated
}

// rekeyIfDue rekeys after every h.rekey messages. Both ends count the same way.
func (h *half) rekeyIfDue() {
	if h.cs.Nonce()%h.rekey == 0 {
		h.cs.Rekey()
	}
}

// release returns the buffer to the pool. This invalidates the last result of open.
func (h *half) release() {
	h.pool.put(h.buf)
	h.buf = nil
}

// framesLen returns the total size of the frames for a message of n bytes.
func framesLen(n int) int { return n + max(1, (n+maxPart-1)/maxPart)*(2+1+tagLen) }

// seal appends msg to out as frames.
func (h *half) seal(out, msg []byte) ([]byte, error) {
	if len(msg) > MaxMessage {
		return out, errTooLong
	}
	for {
		part := msg[:min(len(msg), maxPart)]
		msg = msg[len(part):]
		flags := byte(0)
		if len(msg) > 0 {
			flags |= flagMore
		}
		h.buf = h.pool.grow(h.buf[:0], 1+len(part))
		h.buf = append(append(h.buf, flags), part...)
		out = binary.BigEndian.AppendUint16(out, uint16(len(h.buf)+tagLen))
		var err error
		if out, err = h.cs.Encrypt(out, nil, h.buf); err != nil {
			return out, errNoNonces
		}
		h.rekeyIfDue()
		if len(msg) == 0 {
			return out, nil
		}
	}
}

// open reads one frame and returns its part, valid until the next call.
func (h *half) open(r io.Reader) (part []byte, more bool, err error) {
	var head [2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, false, err
	}
	n := int(binary.BigEndian.Uint16(head[:]))
	if n < tagLen+1 {
		return nil, false, errFrame
	}
	h.buf = h.pool.grow(h.buf[:0], n)
	b := h.buf[:n]
	if _, err := io.ReadFull(r, b); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return nil, false, err
	}
	plain, err := h.cs.Decrypt(b[:0], nil, b)
	if err != nil {
		return nil, false, errNotAuth
	}
	h.rekeyIfDue()
	more = plain[0]&flagMore != 0
	if more && len(plain) == 1 {
		return nil, false, errFrame // empty parts would allow an endless message
	}
	return plain[1:], more, nil
}

const (
	minPooled = 2 << 10  // bytes; fits the record of a peer with about 30 links
	readAhead = 2 << 10  // bytes; longer frames are read directly into their own buffer
	maxPooled = 64 << 10 // bytes; larger buffers are rare and not pooled
)

// bufferPool lends buffers to active readers and writers. Connections are idle most of the time and then hold none of them, but a change in
// the network sends a message on all of them. Unused buffers are freed by the second garbage collection. A bufferPool is safe for
// concurrent use. On a nil *bufferPool, get allocates and put does nothing.
type bufferPool struct {
	pool sync.Pool
}

// get returns an empty buffer with capacity for n bytes. The caller may grow it.
func (s *bufferPool) get(n int) []byte {
	if s != nil && n <= maxPooled {
		if b, _ := s.pool.Get().(*[]byte); b != nil && cap(*b) >= n {
			return (*b)[:0]
		}
	}
	if n = max(n, minPooled); n <= maxPooled {
		n = 1 << bits.Len(uint(n-1)) // few sizes make reuse likely
	}
	return make([]byte, 0, n)
}

// grow is like slices.Grow, but exchanges a buffer that is too small for one from the pool.
func (s *bufferPool) grow(b []byte, n int) []byte {
	if len(b)+n <= cap(b) {
		return b
	}
	longer := append(s.get(len(b)+n), b...)
	s.put(b)
	return longer
}

// put returns a buffer that is no longer used.
func (s *bufferPool) put(b []byte) {
	if s != nil && cap(b) >= minPooled && cap(b) <= maxPooled {
		s.pool.Put(&b)
	}
}
