package store

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/btree"
	"go.etcd.io/bbolt"
)

const (
	// schema is the version of the stored data as a whole. A file with a later version is refused.
	schema = 2
	// lockTimeout is how long Open waits for another process to release the file. A stopping daemon needs less.
	lockTimeout = 2 * time.Second
	// stateVariable is the environment variable that chooses the file's directory.
	stateVariable = "WEAVE_STATE_DIR"
	sumLen        = 4 // bytes of CRC-32 (Castagnoli, big endian) over key and value, before each value
)

var (
	// ErrInUse means that another process has the file open.
	ErrInUse = errors.New("in use")
	// ErrCorrupt means that the file is damaged or is not a state file.
	ErrCorrupt = errors.New("not a usable state file")
	// ErrSlow means that a write timed out.
	ErrSlow   = errors.New("the disk does not answer")
	errClosed = errors.New("the store is closed")
)

// Store is an open state file. All values are also in memory, so reads never wait for the disk.
type Store struct {
	path    string
	version string // of this program; may be empty
	timeouts

	mu     sync.Mutex
	values map[string][]byte
	keys   *btree.BTreeG[string] // the keys of values, sorted
	unsaved
	writer
}

// timeouts limit how long callers wait for the disk.
type timeouts struct {
	update time.Duration // Update fails after this
	keep   time.Duration // Keep returns after this, and the write continues in the background
}

// Save is one change. Value replaces the value of Key, and nil deletes the key.
type Save struct {
	Key   string
	Value []byte
}

// Open opens the state file at path, and creates it and its directory if necessary. An existing file may be on a full or read-only disk;
// Keep changes and the conversion from format 1 then wait in memory. Errors include a remedy.
func Open(path string) (*Store, error) { return OpenAs(path, "") }

// OpenAs is like Open and records version with every write. A program that does not know the file's schema names that version in its
// error.
func OpenAs(path, version string) (*Store, error) { return open(path, version, lockTimeout) }

func open(path, version string, timeout time.Duration) (*Store, error) {
	if err := prepareDir(filepath.Dir(path)); err != nil {
		return nil, fmt.Errorf("store: %w", err)
	}
	if RestorePending(path) { // on a read-only disk, even renaming a missing file fails with EROFS
		if err := os.Rename(path+restored, path); err != nil {
			return nil, fmt.Errorf("store: %w", explain(path, err))
		}
	}
	db, values, err := openDatabase(path, version, timeout)
	if err != nil {
		return nil, fmt.Errorf("store: %w", explain(path, err))
	}
	s := newStore(path, version, values, db)
	_ = s.do(&job{}, s.timeouts.update) // converts a file of format 1; the writer retries
	return s, nil
}

func newStore(path, version string, values map[string][]byte, db disk) *Store {
	s := &Store{path: path, version: version, update: 5 * time.Second, keep: 500 * time.Millisecond, values: values}
	s.start(db)
	return s
}

// Get returns a copy of the value of key and reports whether the key exists.
func (s *Store) Get(key string) (value []byte, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	value, ok = s.values[key]
	return bytes.Clone(value), ok
}

// List returns copies of all records whose key starts with prefix, sorted by key. Its cost depends on the matches, not on the size of the
// store.
func (s *Store) List(prefix string) []Save {
	s.mu.Lock()
	defer s.mu.Unlock()
	var found []Save
	s.keys.AscendGreaterOrEqual(prefix, func(key string) bool {
		if !strings.HasPrefix(key, prefix) {
			return false
		}
		found = append(found, Save{Key: key, Value: bytes.Clone(s.values[key])})
		return true
	})
	return found
}

// Put calls Update to set one key.
func (s *Store) Put(key string, value []byte) error {
	if value == nil {
		value = []byte{}
	}
	return s.Update([]Save{{Key: key, Value: value}})
}

// Delete calls Update to delete one key, which need not exist.
func (s *Store) Delete(key string) error {
	return s.Update([]Save{{Key: key}})
}

// Update applies all changes or, on error, none. It returns when they are on disk. Unless they were there already, it also writes all
// earlier Keep changes; with no changes it does only that. It fails if the disk does not respond in time.
func (s *Store) Update(saves []Save) error {
	for _, save := range saves {
		if len(save.Key) == 0 || len(save.Key) > bbolt.MaxKeySize {
			return fmt.Errorf("store: a key of %d bytes", len(save.Key))
		}
	}
	s.mu.Lock()
	there := !slices.ContainsFunc(saves, s.lacks) && (len(saves) > 0 || len(s.dirty) == 0)
	s.mu.Unlock()
	if there {
		return nil
	}
	if err := s.do(&job{saves: saves}, s.timeouts.update); err != nil {
		return fmt.Errorf("cannot save state: %w", err)
	}
	return nil
}

// differs reports whether save would change the value in memory. The caller holds mu.
func (s *Store) differs(save Save) bool {
	value, ok := s.values[save.Key]
	return ok != (save.Value != nil) || !bytes.Equal(value, save.Value)
}

// lacks reports whether save may be missing from the file. The caller holds mu.
func (s *Store) lacks(save Save) bool {
	_, dirty := s.dirty[save.Key]
	return dirty || s.differs(save)
}

// Keep applies changes at once, whatever the state of the disk. They are written as soon as possible and lost only if the daemon exits
// first. Use it for state that can be learned again, or to delete obsolete records. If the disk works, Keep waits briefly for the write.
func (s *Store) Keep(saves ...Save) {
	s.mu.Lock()
	var changes []Save
	for _, save := range saves { // one by one, because a later one may undo an earlier one
		if s.differs(save) {
			s.apply([]Save{save})
			changes = append(changes, save)
		}
	}
	s.markDirty(changes)
	healthy := s.fault == nil
	s.mu.Unlock()
	if len(changes) > 0 && healthy {
		_ = s.do(&job{}, s.timeouts.keep) // the writer retries
	}
}

// apply updates the values in memory. The caller holds mu.
func (s *Store) apply(saves []Save) {
	for _, save := range saves {
		if save.Value == nil {
			delete(s.values, save.Key)
			s.keys.Delete(save.Key)
		} else {
			s.values[save.Key] = bytes.Clone(save.Value)
			s.keys.ReplaceOrInsert(save.Key)
		}
	}
}

// valuesAfter returns the values in memory as they would be after saves. The caller must not change their bytes.
func (s *Store) valuesAfter(saves []Save) map[string][]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	values := maps.Clone(s.values)
	applyTo(values, saves)
	return values
}

func applyTo(values map[string][]byte, saves []Save) {
	for _, save := range saves {
		if save.Value == nil {
			delete(values, save.Key)
		} else {
			values[save.Key] = save.Value
		}
	}
}

// Path returns the file's path.
func (s *Store) Path() string { return s.path }

// Load decodes the JSON records under prefix and passes each to use, with the rest of its key. It deletes records that are unreadable or
// for which use returns false, in one write.
func Load[T any](s *Store, prefix string, use func(id string, v T) bool) {
	var obsolete []Save
	for _, one := range s.List(prefix) {
		var v T
		if json.Unmarshal(one.Value, &v) != nil || !use(strings.TrimPrefix(one.Key, prefix), v) {
			obsolete = append(obsolete, Save{Key: one.Key})
		}
	}
	s.Keep(obsolete...)
}

// KeepJSON calls Keep with the JSON encoding of v, which must be plain data.
func (s *Store) KeepJSON(key string, v any) {
	value, _ := json.Marshal(v)
	s.Keep(Save{Key: key, Value: value})
}
