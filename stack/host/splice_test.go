package host

import (
	"bytes"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/iotest"
)

// sizes records the length of each write.
type sizes struct {
	bytes.Buffer
	writes []int
}

func (s *sizes) Write(b []byte) (int, error) {
	s.writes = append(s.writes, len(b))
	return s.Buffer.Write(b)
}

// Only a read that fills the buffer enlarges it. Bytes that come with the end or with an error arrive.
func TestCopyStream(t *testing.T) {
	data := make([]byte, 10+spliceBuffer+bulkBuffer+7)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	var got sizes
	err := copyStream(&got, io.MultiReader(bytes.NewReader(data[:10]), bytes.NewReader(data[10:])))
	if want := []int{10, spliceBuffer, bulkBuffer, 7}; err != nil || !bytes.Equal(got.Bytes(), data) || !slices.Equal(got.writes, want) {
		t.Errorf("wrote %v bytes, %v; want %v", got.writes, err, want)
	}
	for end, want := range map[error]error{io.EOF: nil, io.ErrClosedPipe: io.ErrClosedPipe} {
		got.Reset()
		from := iotest.DataErrReader(io.MultiReader(bytes.NewReader(data[:10]), iotest.ErrReader(end)))
		if err := copyStream(&got, from); err != want || got.Len() != 10 {
			t.Errorf("at %v: copied %d bytes, %v", end, got.Len(), err)
		}
	}
}
