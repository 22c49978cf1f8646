package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"testing"
)

// Ctrl-C ends a command that waits for its input.
func TestInputEndsWithContext(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	fmt.Fprint(w, "the beginning")
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	in, err := openInput(ctx, fmt.Sprint("/dev/fd/", r.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	interrupt()
	if _, err := io.ReadAll(in); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want %v", err, context.Canceled)
	}
}
