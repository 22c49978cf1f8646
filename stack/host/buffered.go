package host

import (
	"bufio"
	"io"
)

// maxHead limits the bytes that a proxy client may send before it is connected.
const maxHead = 64 << 10

// buffered is a connection with a read buffer.
type buffered struct {
	stream
	limit io.LimitedReader // between stream and r
	r     *bufio.Reader
}

// Read implements io.Reader.
func (b *buffered) Read(p []byte) (int, error) { return b.r.Read(p) }
