package textfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestReadRefuses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	pipe := filepath.Join(dir, "pipe")
	huge := filepath.Join(dir, "huge")
	if err := errors.Join(unix.Mkfifo(pipe, 0o600), os.WriteFile(huge, nil, 0o600), os.Truncate(huge, 1<<36)); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		dir:         "is a directory",
		"/dev/zero": "is a device",
		pipe:        "is a pipe that nothing writes to",
		huge:        "has more than 100 bytes",
	} {
		if _, err := Read(path, 100); err == nil || !strings.HasPrefix(err.Error(), path+" "+want) {
			t.Errorf("%s: %v, want %q", path, err, want)
		}
	}
	if got, err := Read(os.DevNull, 100); len(got) > 0 || err != nil {
		t.Errorf("%s: %q, %v", os.DevNull, got, err)
	}
}

// The writer of a named pipe may come after the reader.
func TestReadWaitsForWriter(t *testing.T) {
	t.Parallel()
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := unix.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(writerTimeout/20, func() { _ = os.WriteFile(pipe, []byte("text"), 0o600) }) // Read shows a failure
	if got, err := Read(pipe, 100); string(got) != "text" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

// The program in <(…) may be silent for long, for example while it asks for a passphrase.
func TestReadWaitsForSilentWriter(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	time.AfterFunc(writerTimeout*5/4, func() {
		fmt.Fprint(w, "text")
		w.Close()
	})
	if got, err := Read(fmt.Sprint("/dev/fd/", r.Fd()), 100); string(got) != "text" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}
