package inetsum

import (
	"bytes"
	"testing"
)

// Checksum agrees with a sum of single bytes.
func FuzzChecksum(f *testing.F) {
	for n := range 80 {
		f.Add(^uint64(0), bytes.Repeat([]byte{0xff}, n))
		f.Add(uint64(n), bytes.Repeat([]byte{0xf1, 2, 0x83}, n))
	}
	f.Fuzz(func(t *testing.T, start uint64, b []byte) {
		want := start>>32 + start&0xffffffff
		for i, c := range b {
			want += uint64(c) << (8 - 8*(i%2))
		}
		for want > 0xffff {
			want = want>>16 + want&0xffff
		}
		if got := Checksum(start, b); got != ^uint16(want) {
			t.Errorf("Checksum: got %#x, want %#x", got, ^uint16(want))
		}
		if got := NonZero(start, b); got != 0xffff-uint16(want%0xffff) {
			t.Errorf("NonZero: got %#x for the sum %#x", got, want)
		}
	})
}
