package filter

import (
	"hash/maphash"
	"testing"

	"weave.example/weave/stack/tally"
)

// BenchmarkObserve counts a segment of a known connection, and its reply.
func BenchmarkObserve(b *testing.B) {
	segment := func(from, to byte, ports ...byte) []byte {
		frame := append(make([]byte, 12), 8, 0, 0x45, 0, 0, 40, 0, 0, 0, 0, 64, protoTCP, 0, 0, 10, 0, 0, from, 10, 0, 0, to)
		return append(append(frame, ports...), 0, 0, 0, 0, 0, 0, 0, 0, 0x50, tcpACK, 0, 0, 0, 0, 0, 0)
	}
	request, reply, table := segment(1, 2, 0x80, 0, 0, 80), segment(2, 1, 0, 80, 0x80, 0), tally.New(maphash.MakeSeed())
	b.ReportAllocs()
	for b.Loop() {
		Observe(table, 1, 0, request, len(request))
		Observe(table, 1, 0, reply, len(reply))
	}
}
