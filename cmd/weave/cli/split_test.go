package cli

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
)

// An ESC stays with what follows it, and comes alone when nothing does.
func TestTypedHoweverSplit(t *testing.T) {
	const text = "j\x1b[A\x1b\x1bOB\x1b"
	for name, split := range map[string]func(io.Reader) io.Reader{"at once": func(r io.Reader) io.Reader { return r }, "by bytes": iotest.OneByteReader} {
		synctest.Test(t, func(t *testing.T) {
			terminal, user := io.Pipe()
			defer user.Close()
			typed := joinSequences(readPieces(split(io.MultiReader(strings.NewReader(text), terminal))))
			got := ""
			for got != text {
				got += <-typed
				if got != text && strings.HasSuffix(got, "\x1b") {
					t.Errorf("%s: the input is split after %q", name, got)
				}
			}
		})
	}
}
