package diskfault

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/skip"
)

func TestPrivate(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	for range 2 {
		if err := Private(dir); err != nil {
			t.Fatal(err)
		}
	}
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("made as %v, %v", info.Mode(), err)
	}
	if err := os.Chmod(dir, 0o770); err != nil {
		t.Fatal(err)
	}
	if err := Private(dir); err == nil || !strings.Contains(err.Error(), "chmod go-w") {
		t.Errorf("others may write: %v", err)
	}
}

// Another user's directory is refused even if only its owner can write to it.
func TestPrivateOfAnotherUser(t *testing.T) {
	dir := t.TempDir()
	if err := os.Chown(dir, 12345, -1); err != nil {
		skip.Because(t, "only root gives directories away: ", err)
	}
	if err := Private(dir); err == nil || !strings.Contains(err.Error(), "belongs to user 12345") || !strings.Contains(err.Error(), "chown") {
		t.Errorf("it belongs to another user: %v", err)
	}
}
