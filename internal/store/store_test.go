package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.etcd.io/bbolt"
	"pgregory.net/rapid"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func contentOf(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	must(t, err)
	return content
}

// holds checks the values in a file, which a store may have open.
func holds(t *testing.T, path string, want map[string]string) {
	t.Helper()
	s, err := Snapshot(path)
	must(t, err)
	defer s.Close()
	if diff := cmp.Diff(want, shown(s)); diff != "" {
		t.Errorf("%s (-want +got):\n%s", path, diff)
	}
}

func mustOpen(t *testing.T, path string) *Store {
	t.Helper()
	s, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func TestPutGetListDelete(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state", "weave.db")
	s := mustOpen(t, path)
	for key, value := range map[string]string{"peer/a": "1", "peer/b": "2", "peerless": "3", "attach/x": ""} {
		if err := s.Put(key, []byte(value)); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Put("nil", nil); err != nil {
		t.Fatal(err)
	}
	if v, ok := s.Get("nil"); len(v) != 0 || !ok {
		t.Errorf("an empty value: %q %v", v, ok)
	}
	if _, ok := s.Get("peer/"); ok {
		t.Error("a prefix is no key")
	}
	got := s.List("peer/")
	want := []Save{{"peer/a", []byte("1")}, {"peer/b", []byte("2")}}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("list: %s", diff)
	}
	if err := s.Update([]Save{{"peer/a", nil}, {"peer/b", []byte("20")}, {"never", nil}}); err != nil {
		t.Fatal(err)
	}
	if err := s.Delete("peerless"); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	again := mustOpen(t, path)
	all := again.List("")
	want = []Save{{"attach/x", []byte{}}, {"nil", []byte{}}, {"peer/b", []byte("20")}}
	if diff := cmp.Diff(want, all); diff != "" {
		t.Errorf("after reopening: %s", diff)
	}
}

// An update is atomic.
func TestUpdateFailsWhole(t *testing.T) {
	s := mustOpen(t, filepath.Join(t.TempDir(), "weave.db"))
	long := strings.Repeat("x", bbolt.MaxKeySize+1)
	if err := s.Update([]Save{{"a", []byte("1")}, {long, []byte("2")}}); err == nil {
		t.Fatal("a key too long was saved")
	}
	if err := s.Update([]Save{{"", []byte("2")}}); err == nil {
		t.Fatal("an empty key was saved")
	}
	if _, ok := s.Get("a"); ok {
		t.Error("half of a failed update was saved")
	}
}

func TestModes(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	s := mustOpen(t, filepath.Join(dir, "weave.db"))
	for path, want := range map[string]os.FileMode{dir: 0o700, s.Path(): 0o600} {
		info, err := os.Stat(path)
		if err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: %v, %v", path, info.Mode().Perm(), err)
		}
	}
	open := filepath.Join(t.TempDir(), "open")
	if err := os.Mkdir(open, 0o777); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(open, 0o777); err != nil { // whatever the umask
		t.Fatal(err)
	}
	if _, err := Open(filepath.Join(open, "weave.db")); err == nil || !strings.Contains(err.Error(), "written by other users") {
		t.Errorf("in a directory open to all: %v", err)
	}
}

func TestInUse(t *testing.T) {
	path := filepath.Join(t.TempDir(), "weave.db")
	mustOpen(t, path)
	_, err := open(path, "", time.Millisecond)
	if !errors.Is(err, ErrInUse) || !strings.Contains(err.Error(), "WEAVE_STATE_DIR") {
		t.Errorf("second open: %v", err)
	}
}

// filled makes a state file with some content and returns its bytes.
func filled(t *testing.T, path string) []byte {
	t.Helper()
	s := mustOpen(t, path)
	var saves []Save
	for i := range 200 {
		saves = append(saves, Save{"peer/" + strconv.Itoa(i), bytes.Repeat([]byte{byte(i)}, 100)})
	}
	if err := s.Update(saves); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func TestDamage(t *testing.T) {
	path := filepath.Join(t.TempDir(), "weave.db")
	good := filled(t, path)
	page := os.Getpagesize()
	spoil := func(from, to int) []byte {
		bad := bytes.Clone(good)
		for i := from; i < to; i++ {
			bad[i] = 0xff
		}
		return bad
	}
	value := bytes.Index(good, bytes.Repeat([]byte{42}, 100))
	fewer := bytes.Clone(good)
	fewer[value/page*page+10]-- // the number of entries in the page's header
	for name, content := range map[string][]byte{
		"one value less":  fewer,
		"empty":           {},
		"one page":        good[:page],
		"page and a half": good[:page+page/2],
		"two pages":       good[:2*page],
		"text":            []byte(strings.Repeat("this is no database\n", 1000)),
		"short text":      []byte("hello"),
		"zeroes":          make([]byte, 64<<10),
		"both metas":      spoil(0, 2*page),
		"all but":         spoil(2*page, len(good)),
		"truncated":       good[:len(good)/2],
		"three pages":     good[:3*page],
		"one byte":        spoil(value+10, value+11),
	} {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		s, err := Open(path)
		if err == nil {
			s.Close()
			t.Errorf("%s: opened", name)
			continue
		}
		if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), "move it away") {
			t.Errorf("%s: %v", name, err)
		}
		if err := BackupFile(path, io.Discard); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: backup: %v", name, err)
		}
		if _, err := ReadBackup(bytes.NewReader(content)); err == nil || strings.Contains(err.Error(), "too small") {
			t.Errorf("%s: as a backup: %v", name, err)
		}
		if after, err := os.ReadFile(path); err != nil || !bytes.Equal(after, content) {
			t.Errorf("%s: the file was changed", name)
		}
	}
	if err := os.WriteFile(path, good, 0o600); err != nil {
		t.Fatal(err)
	}
	mustOpen(t, path)
}

// Open returns, whichever byte of the file is corrupt.
func TestDamageAnywhere(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "weave.db")
	good := filled(t, path)
	rapid.Check(t, func(t *rapid.T) {
		bad := bytes.Clone(good)
		for range rapid.IntRange(1, 8).Draw(t, "spots") {
			bad[rapid.IntRange(0, len(bad)-1).Draw(t, "at")] ^= byte(rapid.IntRange(1, 255).Draw(t, "by"))
		}
		if err := os.WriteFile(path, bad, 0o600); err != nil {
			t.Fatal(err)
		}
		if s, err := Open(path); err == nil {
			s.Close()
		}
	})
}

// A free list that names pages in use makes bbolt panic, at once or at a later change. The store then replaces the file, or refuses to
// open it.
func TestDamagedFreeList(t *testing.T) {
	path := filepath.Join(t.TempDir(), "weave.db")
	good := filled(t, path)
	page := os.Getpagesize()
	found := 0
	for at := 2 * page; at < len(good); at += page {
		const freeList = 0x10 // bbolt, internal/common/page.go: 8 bytes number, 2 flags, 2 count, 4 overflow, then page numbers
		if binary.LittleEndian.Uint16(good[at+8:]) != freeList || binary.LittleEndian.Uint16(good[at+10:]) == 0 {
			continue
		}
		for wrong := range len(good) / page {
			bad := bytes.Clone(good)
			binary.LittleEndian.PutUint64(bad[at+16:], uint64(wrong))
			found += usedUp(t, path, bad)
		}
	}
	if found == 0 {
		t.Error("no damage was found")
	}
	if err := os.WriteFile(path, good, 0o600); err != nil {
		t.Fatal(err)
	}
	mustOpen(t, path)
}

// usedUp changes a file a few times at most, until the store finds damage, and returns how often it did.
func usedUp(t *testing.T, path string, content []byte) int {
	t.Helper()
	must(t, os.WriteFile(path, content, 0o600))
	s, err := open(path, "", time.Millisecond)
	if errors.Is(err, ErrCorrupt) {
		return 1
	}
	must(t, err)
	for i := 0; i < 20 && s.Repairs() == 0; i++ {
		must(t, s.Put("peer/"+strconv.Itoa(i), bytes.Repeat([]byte{1}, 3000)))
	}
	must(t, s.Close())
	holds(t, path, shown(s))
	return s.Repairs()
}

// foreign creates a bbolt file with another layout.
func foreign(t *testing.T, path string, fill func(*bbolt.Tx) error) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := db.Update(fill); err != nil {
		t.Fatal(err)
	}
}

func TestForeign(t *testing.T) {
	dir := t.TempDir()
	other, later, half, none := filepath.Join(dir, "other"), filepath.Join(dir, "later"), filepath.Join(dir, "half"), filepath.Join(dir, "none")
	foreign(t, other, func(tx *bbolt.Tx) error {
		_, err := tx.CreateBucket([]byte("somebody else's"))
		return err
	})
	if _, err := Open(other); !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), "another program") {
		t.Errorf("another program's: %v", err)
	}
	foreign(t, half, func(tx *bbolt.Tx) error {
		_, err := tx.CreateBucket(metaBucket)
		return err
	})
	if _, err := Open(half); !errors.Is(err, ErrCorrupt) {
		t.Errorf("half of ours: %v", err)
	}
	mustOpen(t, later).Close()
	foreign(t, later, func(tx *bbolt.Tx) error { return tx.Bucket(metaBucket).Put(schemaKey, []byte("3")) })
	if _, err := Open(later); err == nil || errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), "later version") {
		t.Errorf("of a later version: %v", err)
	}
	mustOpen(t, none).Close()
	foreign(t, none, func(tx *bbolt.Tx) error { return errors.Join(tx.DeleteBucket(metaBucket), tx.DeleteBucket(dataBucket)) })
	if _, err := Open(none); !errors.Is(err, ErrCorrupt) {
		t.Errorf("without its contents: %v", err)
	}
}

// A first start that was killed while it created the file does not hinder the next.
func TestInterruptedFirstStart(t *testing.T) {
	good := filled(t, filepath.Join(t.TempDir(), "weave.db"))
	for _, size := range []int{0, 100, os.Getpagesize(), len(good)} {
		path := filepath.Join(t.TempDir(), "weave.db")
		if err := os.WriteFile(path+".new", good[:size], 0o600); err != nil {
			t.Fatal(err)
		}
		all := mustOpen(t, path).List("")
		if files, _ := os.ReadDir(filepath.Dir(path)); len(all) > 0 || len(files) != 1 {
			t.Errorf("after %d bytes: %d values, files %v", size, len(all), files)
		}
	}
}

// A store behaves like a map over any sequence of operations and reopenings.
func TestAgainstMap(t *testing.T) {
	path := filepath.Join(t.TempDir(), "weave.db")
	rapid.Check(t, func(t *rapid.T) {
		os.Remove(path)
		s, err := Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { s.Close() }()
		want := map[string]string{}
		key := rapid.StringMatching(`[ab]/?[ab]?`)
		for range rapid.IntRange(0, 8).Draw(t, "steps") {
			var saves []Save
			for range rapid.IntRange(0, 4).Draw(t, "saves") {
				k, v := key.Draw(t, "key"), rapid.SliceOf(rapid.Byte()).Draw(t, "value")
				if rapid.Bool().Draw(t, "delete") {
					saves = append(saves, Save{Key: k})
					delete(want, k)
				} else {
					v = append([]byte{}, v...)
					saves = append(saves, Save{Key: k, Value: v})
					want[k] = string(v)
				}
			}
			if err := s.Update(saves); err != nil {
				t.Fatal(err)
			}
		}
		s.Close()
		if s, err = Open(path); err != nil {
			t.Fatal(err)
		}
		got := map[string]string{}
		all := s.List("")
		for _, save := range all {
			got[save.Key] = string(save.Value)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Error(diff)
		}
	})
}
