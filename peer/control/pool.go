package control

import (
	"bufio"
	"io"
	"math/bits"
	"sync"
)

const (
	minPooled = 2 << 10  // bytes; fits the record of a peer with about 30 links
	readAhead = 2 << 10  // bytes; longer frames are read directly into their own buffer
	maxPooled = 64 << 10 // bytes; larger buffers are rare and not pooled
)

// bufferPool lends buffers to active readers and writers. Connections are idle most of the time and then hold no buffers, but a change in
// the network sends a message on all of them. Unused buffers are freed by the second garbage collection. A bufferPool is safe for
// concurrent use. On a nil *bufferPool, get allocates and put does nothing.
type bufferPool struct {
	pool    sync.Pool
	readers sync.Pool
}

// getReader returns a buffered reader for from.
func (s *bufferPool) getReader(from io.Reader) *bufio.Reader {
	r, _ := s.readers.Get().(*bufio.Reader)
	if r == nil {
		return bufio.NewReaderSize(from, readAhead)
	}
	r.Reset(from)
	return r
}

// putReader returns a reader to the pool and discards its buffered data.
func (s *bufferPool) putReader(r *bufio.Reader) {
	r.Reset(nil)
	s.readers.Put(r)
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

// put returns a buffer that is no longer used.
func (s *bufferPool) put(b []byte) {
	if s != nil && cap(b) >= minPooled && cap(b) <= maxPooled {
		s.pool.Put(&b)
	}
}
