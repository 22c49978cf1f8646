package ticker

import (
	"os"
	"path/filepath"
	"testing"
)

// FileAt returns the same File until the path is replaced.
func TestFileAt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	if FileAt(path) != (File{}) || oldFileAt(path) != (File{}) {
		t.Error("something is where nothing is")
	}
	for _, name := range []string{path, path + "2"} {
		if err := os.WriteFile(name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	first := FileAt(path)
	if first == (File{}) || first != FileAt(path) || first != oldFileAt(path) {
		t.Errorf("found %v, then %v, by an old kernel's call %v", first, FileAt(path), oldFileAt(path))
	}
	if err := os.Rename(path+"2", path); err != nil {
		t.Fatal(err)
	}
	if second := FileAt(path); second == first || second == (File{}) {
		t.Errorf("another file is taken for the same: %v", second)
	}
}
