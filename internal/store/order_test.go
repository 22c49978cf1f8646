package store

import (
	"path/filepath"
	"testing"
)

// The last change of a key counts, even if it only brings the stored value back.
func TestLastChangeCounts(t *testing.T) {
	s, err := Open(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	put := Save{Key: "key", Value: []byte("value")}
	s.Keep(put)
	s.Keep(Save{Key: put.Key}, put)
	inMemory, _ := s.Get(put.Key)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	onDisk, err := Peek(s.Path())
	if string(inMemory) != "value" || string(onDisk[put.Key]) != "value" {
		t.Errorf("%q in memory, %q on disk (%v)", inMemory, onDisk, err)
	}
}
