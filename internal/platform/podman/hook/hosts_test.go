package hook

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestStall(t *testing.T) {
	path := filepath.Join(t.TempDir(), "resolv.conf")
	write := func(flags int) error {
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|flags, 0o644)
		if err != nil {
			return err
		}
		return f.Close()
	}
	if err := write(0); err != nil {
		t.Fatal(err)
	}
	resume := stall(path)
	if err := write(syscall.O_NONBLOCK); !errors.Is(err, syscall.EWOULDBLOCK) {
		t.Errorf("a writer does not wait: %v", err)
	}
	resume()
	if err := write(syscall.O_NONBLOCK); err != nil {
		t.Errorf("after resume: %v", err)
	}

	// An engine that writes its files in another order is only delayed.
	defer stall(path)()
	if err := errors.Join(write(0), write(syscall.O_NONBLOCK)); err != nil {
		t.Errorf("after the limit: %v", err)
	}
}
