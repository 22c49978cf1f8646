package diskfault

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestExplain(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_, below := os.Create(file + "/a/b")
	for want, err := range map[string]error{
		dir + ": no space left on device: make room":   syscall.ENOSPC,
		dir + ": read-only file system: mount it":      fmt.Errorf("save: %w", syscall.EROFS),
		"/x/y: disk quota exceeded: ":                  &os.PathError{Op: "write", Path: "/x/y", Err: syscall.EDQUOT},
		file + ": not a directory: move the file away": below,
		dir + ": permission denied: allow it":          syscall.EACCES,
		"/proc/1: permission denied: ":                 &os.PathError{Op: "open", Path: "/proc/1/no/such", Err: syscall.EACCES},
	} {
		got := Explain(err, dir, "WHERE")
		if !strings.HasPrefix(got.Error(), want) || !strings.HasSuffix(got.Error(), ", or have WHERE name another directory") || strings.Contains(got.Error(), "\n") {
			t.Errorf("%v: %q, want %q", err, got, want)
		}
		if again := Explain(fmt.Errorf("more: %w", got), "/", "ELSE"); again.Error() != "more: "+got.Error() {
			t.Errorf("explained twice: %q", again)
		}
	}
	for _, err := range []error{nil, errors.New("other"), syscall.ECONNREFUSED} {
		if got := Explain(err, dir, "WHERE"); got != err {
			t.Errorf("%v became %v", err, got)
		}
	}
}
