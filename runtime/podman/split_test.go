package podman

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

// splits returns readers of text, by how they deliver it.
func splits(text string) map[string]io.Reader {
	return map[string]io.Reader{"at once": strings.NewReader(text), "by bytes": iotest.OneByteReader(strings.NewReader(text))}
}

func TestLastLineHoweverSplit(t *testing.T) {
	long := strings.Repeat("x", maxComplaint)
	for text, want := range map[string]string{"a warning\nError: no journal\n \n": "Error: no journal", "one\nno end": "no end", long + "y\n": long} {
		for name, r := range splits(text) {
			var last lastLine
			if _, err := io.Copy(&last, r); err != nil || last.String() != want {
				t.Errorf("%s: got %q, %v; want %q", name, &last, err, want)
			}
		}
	}
}

func TestEventsHoweverSplit(t *testing.T) {
	for name, r := range splits(`{"Actor":{"ID":"a"}}` + "\n" + `{"Actor":{"ID":"b"}}`) {
		events := make(chan message, 3)
		if err := read(t.Context(), io.NopCloser(r), events); err != io.EOF || len(events) != 2 {
			t.Errorf("%s: %d events, %v", name, len(events), err)
		}
	}
}
