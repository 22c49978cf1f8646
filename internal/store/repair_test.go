package store

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// A file that is damaged under an open store is written anew by the next write, check or close. A backup is whole before that.
func TestRepair(t *testing.T) {
	older, err := encode(map[string][]byte{"peer/1": []byte("older")}, "")
	must(t, err)
	damages := map[string]func(path string) error{
		"removed":     os.Remove,
		"emptied":     func(path string) error { return os.Truncate(path, 0) },
		"cut short":   func(path string) error { return os.Truncate(path, 3*int64(os.Getpagesize())) },
		"overwritten": func(path string) error { return os.WriteFile(path, bytes.Repeat([]byte("text"), 5000), 0o600) },
		"older copy":  func(path string) error { return os.WriteFile(path, older, 0o600) },
		"replaced":    func(path string) error { return writeWhole(path, older) },
	}
	occasions := map[string]func(*Store) error{
		"write": func(s *Store) error { return s.Put("new", []byte("1")) },
		"check": (*Store).Check,
		"close": (*Store).Close,
	}
	for name, damage := range damages {
		for occasion, act := range occasions {
			t.Run(name+"/"+occasion, func(t *testing.T) {
				path := filepath.Join(t.TempDir(), "weave.db")
				filled(t, path)
				s := mustOpen(t, path)
				must(t, damage(path), os.WriteFile(path+".backup", backupOf(t, s), 0o600))
				holds(t, path+".backup", shown(s))
				must(t, act(s))
				soon(t, func() bool { return s.Repairs() == 1 })
				holds(t, path, shown(s))
			})
		}
	}
}

// The new file is locked and changed in place.
func TestRepairedFileIsUsed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "weave.db")
	s := mustOpen(t, path)
	must(t, os.Remove(path), s.Put("a", []byte("1")), s.Put("b", []byte("2")), s.Check())
	if _, err := open(path, "", time.Millisecond); !errors.Is(err, ErrInUse) {
		t.Errorf("a second open: %v, want ErrInUse", err)
	}
	must(t, s.Close())
	holds(t, path, map[string]string{"a": "1", "b": "2"})
	if s.Repairs() != 1 {
		t.Errorf("%d repairs, want 1", s.Repairs())
	}
}

// A failing disk changes neither size nor time of the file.
func TestCloseFindsSilentDamage(t *testing.T) {
	path := filepath.Join(t.TempDir(), "weave.db")
	good := filled(t, path)
	before, err := os.Stat(path)
	must(t, err)
	s := mustOpen(t, path)
	good[bytes.Index(good, bytes.Repeat([]byte{42}, 100))+10]++
	must(t, os.WriteFile(path, good, 0o600), os.Chtimes(path, time.Time{}, before.ModTime()), s.Close())
	holds(t, path, shown(s))
}

// A store does not replace the file that another has created after the removal of its own.
func TestRepairSparesAnotherStore(t *testing.T) {
	path := filepath.Join(t.TempDir(), "weave.db")
	first := mustOpen(t, path)
	must(t, os.Remove(path))
	must(t, mustOpen(t, path).Put("second", []byte("1")))
	if err := first.Put("first", []byte("1")); !errors.Is(err, ErrInUse) {
		t.Errorf("a write: %v, want ErrInUse", err)
	}
	if err := first.Close(); !errors.Is(err, ErrInUse) {
		t.Errorf("close: %v, want ErrInUse", err)
	}
	holds(t, path, map[string]string{"second": "1"})
}

// A repair that fails is reported and retried.
func TestRepairWaitsForDisk(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "state")
	s := fill(t, filepath.Join(dir, "weave.db"), map[string]string{"a": "1"})
	defer s.Close()
	must(t, os.RemoveAll(dir))
	soon(t, func() bool { return errors.Is(s.Check(), syscall.ENOENT) })
	must(t, os.Mkdir(dir, 0o700))
	soon(t, func() bool { return s.Fault() == nil })
	holds(t, s.Path(), map[string]string{"a": "1"})
}
