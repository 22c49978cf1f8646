package server

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	mdns "github.com/miekg/dns"
)

// sendInPieces writes text in the background, size bytes at a time.
func sendInPieces(c net.Conn, text []byte, size int) {
	go func() {
		for piece := range slices.Chunk(text, size) {
			_, _ = c.Write(piece)
		}
	}()
}

func TestStreamHoweverSplit(t *testing.T) {
	t.Parallel()
	query := packed("web.weave.local.", mdns.TypeA, 0)
	frame := append(binary.BigEndian.AppendUint16(nil, uint16(len(query))), query...)
	for _, size := range []int{1, 3, 13, 2 * len(frame)} {
		client, far := net.Pipe()
		own, _ := net.Pipe() // never answers
		go New(Config{Index: names(1), Domain: local}).ServeStream(t.Context(), &container{}, far, own, netip.Addr{})
		sendInPieces(client, bytes.Repeat(frame, 2), size)
		for range 2 {
			if _, err := readFrame(client); err != nil {
				t.Fatalf("in pieces of %d: %v", size, err)
			}
		}
	}
}

// Only a client whose few bytes may begin a query waits before they are copied.
func TestOtherStreamHoweverSplit(t *testing.T) {
	for text, want := range map[string]time.Duration{"?": 0, "\x00\x01": 0, "\x16\x03\x01\x02\x00\x01\x00\x00": 0, "\x05\x01\x00": headerTimeout} {
		for _, size := range []int{1, len(text)} {
			synctest.Test(t, func(t *testing.T) {
				client, far := net.Pipe()
				sendInPieces(client, []byte(text), size)
				began := time.Now()
				from := bufio.NewReader(far)
				isQuery := beginsWithQuery(far, from)
				got := make([]byte, len(text))
				if _, err := io.ReadFull(from, got); isQuery || string(got) != text || time.Since(began) != want {
					t.Errorf("%q in pieces of %d: query %t, %q after %v, %v", text, size, isQuery, got, time.Since(began), err)
				}
			})
		}
	}
}
