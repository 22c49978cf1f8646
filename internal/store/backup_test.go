package store

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.etcd.io/bbolt"
)

func fill(t *testing.T, path string, values map[string]string) *Store {
	t.Helper()
	s, err := OpenAs(path, "1.2.3")
	if err != nil {
		t.Fatal(err)
	}
	for key, value := range values {
		if err := s.Put(key, []byte(value)); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func backupOf(t *testing.T, s *Store) []byte {
	t.Helper()
	backup, err := s.Backup()
	must(t, err)
	return backup
}

func restore(t *testing.T, path string, backup []byte) {
	t.Helper()
	values, err := ReadBackup(bytes.NewReader(backup))
	must(t, err)
	must(t, Restore(path, values, nil))
}

// A backup of a store in use includes Keep changes and can replace another store's file.
func TestBackupAndRestore(t *testing.T) {
	dir := t.TempDir()
	s := fill(t, filepath.Join(dir, "a"), map[string]string{"x": "1", "y": strings.Repeat("long", 10000)})
	s.Keep(Save{Key: "z", Value: []byte("kept")})
	want := shown(s)
	live := bytes.NewBuffer(backupOf(t, s))
	var closed bytes.Buffer
	if err := s.Put("later", []byte("1")); err != nil { // the store still works after the backup
		t.Fatal(err)
	}
	if err := s.Delete("later"); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := BackupFile(filepath.Join(dir, "a"), &closed); err != nil {
		t.Fatal(err)
	}
	for name, backup := range map[string]*bytes.Buffer{"live": live, "closed": &closed} {
		path := filepath.Join(dir, name)
		other := fill(t, path, map[string]string{"x": "other", "w": "other"})
		restore(t, path, backup.Bytes())
		if v, _ := other.Get("x"); string(v) != "other" || !RestorePending(path) {
			t.Errorf("%s: an open store has %q", name, v)
		}
		if err := other.Close(); err != nil {
			t.Fatal(err)
		}
		again := fill(t, path, nil)
		if diff := cmp.Diff(want, shown(again)); diff != "" || RestorePending(path) {
			t.Errorf("%s: %s", name, diff)
		}
		if err := again.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// An invalid backup is refused with a reason.
func TestBadBackups(t *testing.T) {
	dir := t.TempDir()
	s := fill(t, filepath.Join(dir, "a"), map[string]string{"x": strings.Repeat("long", 10000)})
	raw := backupOf(t, s)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	changed := func(change func(tx *bbolt.Tx) error) []byte {
		path := filepath.Join(dir, "changed")
		if err := os.WriteFile(path, raw, 0o600); err != nil {
			t.Fatal(err)
		}
		foreign(t, path, change)
		out, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	rotten := bytes.Replace(raw, []byte("longlong"), []byte("longlang"), 1)
	for want, backup := range map[string][]byte{
		"it is empty":                 {},
		"it is not a backup of weave": []byte(strings.Repeat("some other file\n", 10000)),
		"cut short":                   raw[:len(raw)/2],
		"wrong check sum":             rotten,
		"it belongs to another": changed(func(tx *bbolt.Tx) error {
			_ = tx.DeleteBucket(dataBucket)
			_ = tx.DeleteBucket(metaBucket)
			_, err := tx.CreateBucket([]byte("cats"))
			return err
		}),
		"written by weave 9.8.7 (s": changed(func(tx *bbolt.Tx) error {
			_ = tx.Bucket(metaBucket).Put(writerKey, []byte("9.8.7"))
			return tx.Bucket(metaBucket).Put(schemaKey, []byte("3"))
		}),
	} {
		_, err := ReadBackup(bytes.NewReader(backup))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// Only the beginning of another kind of file is read, which may have no end.
func TestLongFileIsNoBackup(t *testing.T) {
	zeroes := bytes.NewReader(make([]byte, 1<<20))
	_, err := ReadBackup(zeroes)
	if read := zeroes.Size() - int64(zeroes.Len()); !errors.Is(err, errNoBackup) || read > 4096 {
		t.Errorf("%v after %d bytes; want a refusal after the first page", err, read)
	}
}

// The error for a file with a later schema names its writer's version.
func TestWriterIsNamed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "weave.db")
	for _, version := range []string{"", "1.2.3", "1.2.4"} {
		s, err := OpenAs(path, version)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(s.Put("version", []byte(version)), s.Close()); err != nil {
			t.Fatal(err)
		}
	}
	foreign(t, path, func(tx *bbolt.Tx) error { return tx.Bucket(metaBucket).Put(schemaKey, []byte("7")) })
	_, err := OpenAs(path, "1.2.3")
	if err == nil || !strings.Contains(err.Error(), "written by weave 1.2.4 (schema 7, this one knows 2): use that version") {
		t.Error(err)
	}
}

func TestEndlessBackupIsRefused(t *testing.T) {
	zeros, err := os.Open("/dev/zero")
	if err != nil {
		t.Fatal(err)
	}
	defer zeros.Close()
	s := fill(t, filepath.Join(t.TempDir(), "a"), map[string]string{"x": "1"})
	_, err = ReadBackup(io.MultiReader(bytes.NewReader(backupOf(t, s)), zeros))
	if err == nil || !strings.Contains(err.Error(), "more than 1 GiB") {
		t.Errorf("got %v, want a refusal of the size", err)
	}
}
