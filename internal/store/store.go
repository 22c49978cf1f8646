package store

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/google/btree"
	"go.etcd.io/bbolt"
)

const (
	// schema is the version of what the values mean as a whole. A file of a later one is refused.
	schema = 1
	// lockTimeout is how long Open waits for another process to let go of the file; a daemon that is just stopping
	// does so in less.
	lockTimeout = 2 * time.Second
	// stateVariable lets users choose where the file is.
	stateVariable = "WEAVE_STATE_DIR"
	sumLen        = 4 // bytes of CRC-32 (Castagnoli, big endian) over key and value, before each value
)

var (
	// ErrInUse means that another process has the file open.
	ErrInUse = errors.New("in use")
	// ErrCorrupt means that the file is not one of ours, or damaged.
	ErrCorrupt = errors.New("not a usable state file")
	// ErrSlow means that the disk has not taken a change in time.
	ErrSlow   = errors.New("the disk does not answer")
	errClosed = errors.New("the store is closed")
)

// Store is an open state file. All values are in memory too, so that nobody who reads waits for the disk.
type Store struct {
	path string
	patience

	mu     sync.Mutex
	values map[string][]byte
	keys   *btree.BTreeG[string] // of values, in their order
	unsaved
	writer
}

// patience is how long callers wait for the disk.
type patience struct {
	update time.Duration // Update, before it fails
	keep   time.Duration // Keep, before it leaves the rest to the writer
}

// Save is one change: Value replaces what Key had, nil deletes it.
type Save struct {
	Key   string
	Value []byte
}

// Open opens the state file at path, making it, and its directory, when they are missing. One that is there can be on a disk that
// is full or read-only: then changes wait in memory. Errors say what to do about them.
func Open(path string) (*Store, error) { return OpenAs(path, "") }

// OpenAs is Open by a program of that version, which the file names to earlier ones that do not know its schema.
func OpenAs(path, version string) (*Store, error) { return open(path, version, lockTimeout) }

func open(path, version string, timeout time.Duration) (*Store, error) {
	if err := prepareDir(filepath.Dir(path)); err != nil {
		return nil, fmt.Errorf("store: %w", err)
	}
	if err := replace(path); err != nil {
		return nil, fmt.Errorf("store: %w", explain(path, err))
	}
	db, values, err := openDatabase(path, timeout)
	if errors.Is(err, syscall.EROFS) {
		var again error
		if db, values, again = readDatabase(path, timeout); !errors.Is(again, fs.ErrNotExist) {
			err = again
		}
	}
	if err != nil {
		return nil, fmt.Errorf("store: %w", explain(path, err))
	}
	db.sign(version)
	s := &Store{path: path, patience: patience{update: 5 * time.Second, keep: 500 * time.Millisecond}, values: values}
	s.start(db)
	return s, nil
}

// Get returns the value of key and whether there is one. The value is the caller's.
func (s *Store) Get(key string) (value []byte, ok bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	value, ok = s.values[key]
	return bytes.Clone(value), ok, nil
}

// List returns everything whose key begins with prefix, in the order of the keys, and costs no more than that. The values are the
// caller's.
func (s *Store) List(prefix string) ([]Save, error) {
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
	return found, nil
}

// Put is Update with the value of one key.
func (s *Store) Put(key string, value []byte) error {
	if value == nil {
		value = []byte{}
	}
	return s.Update([]Save{{Key: key, Value: value}})
}

// Delete is Update without a key; it need not exist.
func (s *Store) Delete(key string) error {
	return s.Update([]Save{{Key: key}})
}

// Update makes all changes or, on an error, none. It returns when they are on the disk, and with them, unless they were there before,
// whatever Keep was given; without changes it does only that. A disk that does not answer in time is an error.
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
	if err := s.write(saves, s.patience.update); err != nil {
		return fmt.Errorf("cannot save state: %w", err)
	}
	return nil
}

// differs tells whether a change is one. The caller holds mu.
func (s *Store) differs(save Save) bool {
	value, ok := s.values[save.Key]
	return ok != (save.Value != nil) || !bytes.Equal(value, save.Value)
}

// lacks tells whether the file may not have a change. The caller holds mu.
func (s *Store) lacks(save Save) bool {
	_, dirty := s.dirty[save.Key]
	return dirty || s.differs(save)
}

// Keep makes changes that count at once, whatever the disk says: they are written as soon as that is possible, and lost only if the
// daemon ends before. It is for what can be learned again, and for what is gone already. It waits a moment for a disk that works.
func (s *Store) Keep(saves ...Save) {
	s.mu.Lock()
	changes := slices.DeleteFunc(slices.Clone(saves), func(save Save) bool { return !s.differs(save) })
	s.apply(changes)
	s.soil(changes)
	well := s.fault == nil
	s.mu.Unlock()
	if len(changes) > 0 && well {
		_ = s.write(nil, s.patience.keep) // the writer tries again
	}
}

// apply changes what readers see. The caller holds mu.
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

// Path tells where the file is.
func (s *Store) Path() string { return s.path }

// Load decodes the JSON records under a prefix and passes each to use, with the rest of its key. It deletes those that are unreadable or that use
// refuses.
func Load[T any](s *Store, prefix string, use func(id string, v T) bool) error {
	saves, err := s.List(prefix)
	for _, one := range saves {
		var v T
		if json.Unmarshal(one.Value, &v) != nil || !use(strings.TrimPrefix(one.Key, prefix), v) {
			s.Keep(Save{Key: one.Key})
		}
	}
	return err
}

// KeepJSON is Keep for one record of plain data.
func (s *Store) KeepJSON(key string, v any) {
	value, _ := json.Marshal(v)
	s.Keep(Save{Key: key, Value: value})
}
