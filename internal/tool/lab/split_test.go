package lab

import (
	"slices"
	"strings"
	"testing"
)

func TestOutputHoweverSplit(t *testing.T) {
	long := strings.Repeat("x", maxLine)
	text := "a\n\n" + long + "\n" + long + "y\nrest"
	want := "a\n\n" + long + "\n" + long + "\ny\n"
	for _, size := range []int{1, 1000, len(text)} {
		var o output
		var got []byte
		for piece := range slices.Chunk([]byte(text), size) {
			got = append(got, o.lines(piece)...)
		}
		if string(got) != want || string(o.partial) != "rest" {
			t.Errorf("in pieces of %d: %d bytes, want %d; %q remains", size, len(got), len(want), o.partial)
		}
	}
}
