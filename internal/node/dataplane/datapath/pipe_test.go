package datapath

import (
	"bytes"
	"testing"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/peer/wire"
)

// A pipe keeps packets whole and in order, refuses them only when it is full, and is readable exactly while some wait.
func TestPipeKeepsPackets(t *testing.T) {
	skip.UnderRace(t)
	buf := make([]byte, wire.MaxPacket)
	rapid.Check(t, func(t *rapid.T) {
		a, b, err := NewPipe()
		if err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		defer b.Close()
		var waiting [][]byte
		held, number := 0, byte(0)
		for range 6 {
			size := rapid.SampledFrom([]int{30, 1300, wire.MaxPacket}).Draw(t, "size")
			for range rapid.IntRange(0, 70).Draw(t, "writes") {
				number++
				p := bytes.Repeat([]byte{number}, size)
				if err := a.WriteV([][]byte{p[:10], p[10:]}); (err == nil) != (held+size <= pipeBytes) {
					t.Fatalf("write with %d bytes waiting: %v", held, err)
				} else if err == nil {
					waiting, held = append(waiting, p), held+size
				}
			}
			for range rapid.IntRange(0, len(waiting)).Draw(t, "reads") {
				if n, err := b.TryRead(buf); err != nil || !bytes.Equal(buf[:n], waiting[0]) {
					t.Fatalf("read %d other bytes: %v", n, err)
				}
				waiting, held = waiting[1:], held-len(waiting[0])
			}
			_ = b.Control(func(fd uintptr) {
				if n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0); (n == 1) != (len(waiting) > 0) {
					t.Fatalf("poll returns %d with %d packets waiting", n, len(waiting))
				}
			})
		}
	})
}
