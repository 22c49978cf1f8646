package proxy

import (
	"io"
	"net"
	"slices"
	"testing"
)

func TestFirstHeaderHoweverSplit(t *testing.T) {
	const text = "POST / HTTP/1.1\r\nHost: /run/weave.sock\r\n\r\nHost: /body\r\n"
	const want = "POST / HTTP/1.1\r\nHost: docker\r\nConnection: close\r\n\r\nHost: /body\r\n"
	for _, size := range []int{1, len(text)} {
		client, conn := net.Pipe()
		go func() {
			defer client.Close()
			for piece := range slices.Chunk([]byte(text), size) {
				_, _ = client.Write(piece)
			}
		}()
		head, err := readFirstHeader(conn)
		rest, _ := io.ReadAll(conn)
		if got := head + string(rest); err != nil || got != want {
			t.Errorf("in pieces of %d: %q, %v", size, got, err)
		}
	}
}
