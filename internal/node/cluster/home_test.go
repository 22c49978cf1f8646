package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// Only a private file of this user, in a home of this user, admits a host, and only during the attempt.
func TestHomeKeys(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	const other = 54321
	changes := map[string]func(file string) error{
		"readable": func(file string) error { return os.Chmod(file, 0o640) },
		"damaged":  func(file string) error { return os.Truncate(file, 0) },
	}
	if os.Chown(t.TempDir(), other, other) == nil {
		changes["another user's"] = func(file string) error { return os.Chown(file, other, other) }
	}
	attempts := 0
	for name, change := range changes {
		atHome("", func(psk [32]byte) {
			attempts++
			files, _ := filepath.Glob(filepath.Join(home, homePrefix+"*"))
			if len(files) != 1 || !slices.Equal(homeKeys(""), [][32]byte{psk}) {
				t.Fatalf("the attempt's key is not the only one; files: %v", files)
			}
			if len(homeKeys("second")) > 0 {
				t.Error("another project's daemon accepts the key")
			}
			if err := change(files[0]); err != nil || len(homeKeys("")) > 0 {
				t.Errorf("a file that is %s admits a host (%v)", name, err)
			}
		})
	}
	if left, _ := os.ReadDir(home); len(left) > 0 || attempts != len(changes) {
		t.Errorf("%d attempts have left %v", attempts, left)
	}
	if os.Chown(home, other, other) != nil { // this is not root
		t.Setenv("HOME", "/")
	}
	atHome("", func([32]byte) { t.Error("a secret is in another user's home") })
}
