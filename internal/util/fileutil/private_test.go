package fileutil

import (
	"os"
	"path/filepath"
	"testing"
)

func TestSecretsAreNotLeftReadable(t *testing.T) {
	const secret = "secret"
	for name, write := range map[string]func(path string) error{
		"Replace":      func(path string) error { return Replace(path, secret, 0o600) },
		"WritePrivate": func(path string) error { return WritePrivate(path, secret) },
		"Restrict": func(path string) error {
			f, err := os.OpenFile(path, os.O_WRONLY, 0)
			if err != nil {
				return err
			}
			defer f.Close()
			return Restrict(f)
		},
	} {
		path := filepath.Join(t.TempDir(), "file")
		if err := Replace(path, secret, 0o644); err != nil {
			t.Fatal(err)
		}
		if err := write(path); err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode() != 0o600 {
			t.Errorf("%s leaves the mode %v, want 0600", name, info.Mode())
		}
	}
}
