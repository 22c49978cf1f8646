package console

import (
	"io"
	"os"
	"testing"

	"weave.example/weave/internal/view/console/consoletest"
)

// print escapes control characters for a terminal, and leaves them unchanged for a pipe.
func TestPrint(t *testing.T) {
	const text = "web\x1b[2J\u009b31m"
	screen, program := consoletest.Terminal(t)
	out := Streams{Stdout: program}
	if err := out.Print(text, nil); err != nil {
		t.Fatal(err)
	}
	want := `web\u001b[2J\u009b31m`
	got := make([]byte, len(want))
	if _, err := io.ReadFull(screen, got); err != nil || string(got) != want {
		t.Errorf("on a terminal: %q, %v, want %q", got, err, want)
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	out.Stdout = w
	if err := out.Print(text, nil); err != nil {
		t.Fatal(err)
	}
	w.Close()
	if got, err := io.ReadAll(r); err != nil || string(got) != text {
		t.Errorf("in a pipe: %q, %v", got, err)
	}
}
