package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/store/upgrade"
	"weave.example/weave/internal/util/diskfault"
)

// Names inside the file. The first transaction creates both buckets.
var (
	metaBucket = []byte("weave")
	dataBucket = []byte("state")
	schemaKey  = []byte("schema")
	writerKey  = []byte("writer") // version of the program that last opened the file; earlier releases do not update it
	countKey   = []byte("count")  // the ID of a transaction and the number of values after it, 8 bytes each, big endian
)

// database wraps the bbolt file. It is not safe for concurrent use.
type database struct {
	path   string
	db     *bbolt.DB // nil if the disk was read-only; write then reopens the file
	file   *os.File  // the file that db uses
	broken error     // set after db panicked
	stale  []Save    // the changes that convert the file from format 1; nil if it has the current format
}

// openDatabase opens the file and returns all its values. Reading everything detects damage at the start rather than when a value is
// needed. Unless readOnly is set, a missing file is created.
func openDatabase(path string, timeout time.Duration, readOnly bool) (*database, map[string][]byte, error) {
	d := &database{path: path}
	if !readOnly {
		if err := create(path); err != nil {
			return nil, nil, err
		}
	}
	if err := d.open(timeout, readOnly); err != nil {
		return nil, nil, err
	}
	values := map[string][]byte{}
	err := d.view(func(tx *bbolt.Tx) error { return d.readAll(tx, values) })
	if err == nil && !readOnly {
		err = d.prepare()
	}
	if err != nil {
		d.close()
		return nil, nil, err
	}
	return d, values, nil
}

// unfinished is the suffix of a state file while it is being created.
const unfinished = ".new"

// create creates a missing state file atomically. An empty or short file therefore always means damage.
func create(path string) error {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	_ = unix.Flock(int(dir.Fd()), unix.LOCK_EX) // against another first start; not every file system locks directories
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	d := &database{path: path + unfinished}
	defer os.Remove(d.path) // no effect after the rename
	if d.file, err = os.OpenFile(d.path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
		return err
	}
	if d.db, err = bbolt.Open(d.path, 0o600, &bbolt.Options{OpenFile: func(string, int, os.FileMode) (*os.File, error) { return d.file, nil }}); err != nil {
		return err
	}
	if err := errors.Join(d.prepare(), d.close()); err != nil {
		return err
	}
	if err := os.Rename(d.path, path); err != nil {
		return err
	}
	return dir.Sync()
}

// open opens the existing file.
func (d *database) open(timeout time.Duration, readOnly bool) error {
	if info, err := os.Stat(d.path); err != nil {
		return err
	} else if info.Size() == 0 { // bbolt would initialize it
		return fmt.Errorf("%w: it is empty", ErrCorrupt)
	}
	err := Guard(func() (err error) {
		d.db, err = bbolt.Open(d.path, 0o600, &bbolt.Options{
			Timeout:      timeout,
			ReadOnly:     readOnly,
			FreelistType: bbolt.FreelistMapType,
			OpenFile: func(name string, flag int, mode os.FileMode) (*os.File, error) {
				d.file, err = os.OpenFile(name, flag, mode)
				return d.file, err
			},
		})
		return err
	})
	if err != nil && d.file != nil {
		d.forceClose()
	}
	if err != nil && strings.HasPrefix(err.Error(), "file size too small") { // bbolt has no value for this error
		return errCutShort
	}
	return err
}

var errCutShort = fmt.Errorf("%w: cut short", ErrCorrupt)

// Guard runs do and turns a panic into ErrCorrupt. bbolt panics on damaged pages, and a page beyond the end of a truncated file causes a
// memory fault.
func Guard(do func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", ErrCorrupt, p)
		}
	}()
	return do()
}

// forceClose unlocks and closes the file when bbolt could not. After a panic its memory mapping remains and would keep the flock(2) lock.
func (d *database) forceClose() {
	_ = unix.Flock(int(d.file.Fd()), unix.LOCK_UN)
	d.file.Close()
}

// write applies saves atomically. If the last step of the commit fails, they may be in the file despite the error.
func (d *database) write(saves []Save) error {
	if d.db == nil && d.broken == nil {
		if err := d.open(lockTimeout, false); err != nil {
			return err
		}
	}
	err := d.change(func(tx *bbolt.Tx) error {
		if err := tx.Bucket(metaBucket).Put(schemaKey, strconv.AppendInt(nil, schema, 10)); err != nil {
			return err
		}
		return applySaves(tx, slices.Concat(d.stale, saves))
	})
	if err == nil {
		d.stale = nil
	}
	return err
}

// applySaves applies saves and records the number of values. Checksums cannot reveal that a damaged page has lost some.
func applySaves(tx *bbolt.Tx, saves []Save) error {
	b := tx.Bucket(dataBucket)
	count, known := countAfter(tx, tx.ID()-1)
	if !known {
		_ = b.ForEach(func(_, _ []byte) error { count++; return nil })
	}
	for _, save := range saves {
		key := []byte(save.Key)
		if b.Get(key) != nil {
			count--
		}
		var err error
		if save.Value == nil {
			err = b.Delete(key)
		} else {
			err = b.Put(key, seal(key, save.Value))
			count++
		}
		if err != nil {
			return fmt.Errorf("%q: %w", save.Key, err)
		}
	}
	record := binary.BigEndian.AppendUint64(nil, uint64(tx.ID()))
	return tx.Bucket(metaBucket).Put(countKey, binary.BigEndian.AppendUint64(record, count))
}

// countAfter returns the number of values after the transaction id, if that recorded it. Those of earlier releases do not.
func countAfter(tx *bbolt.Tx, id int) (count uint64, known bool) {
	record := tx.Bucket(metaBucket).Get(countKey)
	if len(record) != 16 || binary.BigEndian.Uint64(record) != uint64(id) {
		return 0, false
	}
	return binary.BigEndian.Uint64(record[8:]), true
}

// change runs a write transaction. After a panic, for example from a damaged free list, bbolt may hold its locks forever, so all later
// changes fail.
func (d *database) change(do func(*bbolt.Tx) error) error {
	if d.broken != nil {
		return d.broken
	}
	err := Guard(func() error { return d.db.Update(do) })
	if errors.Is(err, ErrCorrupt) { // only guard returns this
		d.broken = err
	}
	return err
}

// prepare sets the file's mode and creates the buckets. It writes nothing to an initialized file, which can therefore be opened on a full
// disk.
func (d *database) prepare() error {
	if info, err := os.Stat(d.path); err != nil || info.Mode().Perm() != 0o600 {
		if err := os.Chmod(d.path, 0o600); err != nil {
			return err
		}
	}
	ours := false
	if err := d.db.View(func(tx *bbolt.Tx) error {
		ours = tx.Bucket(dataBucket) != nil
		return nil
	}); err != nil || ours {
		return err
	}
	return d.change(func(tx *bbolt.Tx) error {
		meta, err := tx.CreateBucketIfNotExists(metaBucket)
		if err != nil {
			return err
		}
		if _, err := tx.CreateBucketIfNotExists(dataBucket); err != nil {
			return err
		}
		return meta.Put(schemaKey, strconv.AppendInt(nil, schema, 10))
	})
}

// view runs a read transaction.
func (d *database) view(do func(*bbolt.Tx) error) error {
	return Guard(func() error { return d.db.View(do) })
}

// readAll checks the file and adds all its values to values.
func (d *database) readAll(tx *bbolt.Tx, values map[string][]byte) error {
	if info, err := os.Stat(d.path); err != nil || info.Size() < tx.Size() {
		return errors.Join(err, errCutShort)
	}
	meta, data := tx.Bucket(metaBucket), tx.Bucket(dataBucket)
	if meta == nil && data == nil {
		if name, _ := tx.Cursor().First(); name != nil {
			return fmt.Errorf("%w: it belongs to another program", ErrCorrupt)
		}
		if tx.ID() <= 1 { // never written: an earlier release was killed during its first start
			return nil
		}
	}
	if meta == nil || data == nil {
		return fmt.Errorf("%w: a part is missing", ErrCorrupt)
	}
	if err := checkSchema(meta.Get(schemaKey), meta.Get(writerKey)); err != nil {
		return err
	}
	err := data.ForEach(func(k, v []byte) (err error) {
		values[string(k)], err = unseal(k, v)
		return err
	})
	if count, known := countAfter(tx, tx.ID()); err == nil && known && count != uint64(len(values)) {
		return fmt.Errorf("%w: it has %d of %d values", ErrCorrupt, len(values), count)
	}
	if err != nil || string(meta.Get(schemaKey)) != "1" {
		return err
	}
	for key := range values {
		d.stale = append(d.stale, Save{Key: key})
	}
	err = upgrade.FromFormat1(values)
	for key, value := range values {
		d.stale = append(d.stale, Save{Key: key, Value: value})
	}
	return err
}

// sign records the program's version in the file. A failed write is ignored.
func (d *database) sign(version string) {
	if version == "" || d.db == nil {
		return
	}
	signed := false
	_ = d.db.View(func(tx *bbolt.Tx) error {
		signed = string(tx.Bucket(metaBucket).Get(writerKey)) == version
		return nil
	})
	if !signed {
		_ = d.change(func(tx *bbolt.Tx) error {
			return errors.Join(tx.Bucket(metaBucket).Put(writerKey, []byte(version)), applySaves(tx, nil))
		})
	}
}

func checkSchema(text, writer []byte) error {
	n, err := strconv.Atoi(string(text))
	switch {
	case err != nil || n < 1:
		return fmt.Errorf("%w: schema version %q", ErrCorrupt, text)
	case n > schema:
		by := "a later version of weave"
		if len(writer) > 0 {
			by = "weave " + string(writer)
		}
		return fmt.Errorf("written by %s (schema %d, this one knows %d): use that version, or 'weave reset' to start afresh", by, n, schema)
	}
	return nil
}

// close releases the file.
func (d *database) close() error {
	switch {
	case d.db == nil:
		return nil
	case d.broken != nil:
		d.forceClose()
		return nil
	}
	return d.db.Close()
}

// seal prepends a checksum to the value, because bbolt has none for data.
func seal(key, value []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, checksum(key, value)), value...)
}

// unseal verifies the checksum and returns a copy of the value.
func unseal(key, sealed []byte) ([]byte, error) {
	if len(sealed) < sumLen || binary.BigEndian.Uint32(sealed) != checksum(key, sealed[sumLen:]) {
		return nil, fmt.Errorf("%w: wrong check sum of %q", ErrCorrupt, key)
	}
	return append(make([]byte, 0, len(sealed)-sumLen), sealed[sumLen:]...), nil
}

func checksum(key, value []byte) uint32 {
	table := crc32.MakeTable(crc32.Castagnoli)
	return crc32.Update(crc32.Checksum(key, table), table, value)
}

// explain adds the path and a remedy to an error from bbolt or the file system.
func explain(path string, err error) error {
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return fmt.Errorf("state file %s is %w by another weave: stop that one, or give this one its own "+
			"WEAVE_STATE_DIR", path, ErrInUse)
	case badHeader(err):
		err = fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	if errors.Is(err, ErrCorrupt) {
		return fmt.Errorf("%s is %w; restore it from a backup ('weave restore FILE'), or move it away (or 'weave reset --force') "+
			"to start afresh under a new identity", path, err)
	}
	if fault, ok := errors.AsType[*diskfault.Fault](diskfault.Explain(err, path, stateVariable)); ok {
		return fault
	}
	return fmt.Errorf("%s: %w", path, err)
}

// badHeader reports whether bbolt refused a file because of its first pages.
func badHeader(err error) bool {
	return errors.Is(err, bolterrors.ErrInvalid) || errors.Is(err, bolterrors.ErrVersionMismatch) || errors.Is(err, bolterrors.ErrChecksum)
}

// prepareDir creates the directory and checks that other users cannot write to it.
func prepareDir(dir string) error {
	return diskfault.Explain(diskfault.Private(dir), dir, stateVariable)
}

// syncDir makes a new file's name durable, not only its content.
func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}
