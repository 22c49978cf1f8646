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
	"strconv"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/diskfault"
)

// Names inside the file. The first transaction creates both buckets.
var (
	metaBucket = []byte("weave")
	dataBucket = []byte("state")
	schemaKey  = []byte("schema")
	writerKey  = []byte("writer") // version of the program that last opened the file; earlier releases do not update it
)

// database wraps the bbolt file. It is not safe for concurrent use.
type database struct {
	path   string
	db     *bbolt.DB // nil if the disk was read-only; write then reopens the file
	file   *os.File  // the file that db uses
	broken error     // set after db panicked
}

// openDatabase opens the file and returns all its values. Reading everything detects damage at the start rather than when a value is
// needed. Unless readOnly is set, a missing file is created.
func openDatabase(path string, timeout time.Duration, readOnly bool) (*database, map[string][]byte, error) {
	d := &database{path: path}
	_, statErr := os.Stat(path)
	if err := d.open(timeout, readOnly); err != nil {
		return nil, nil, err
	}
	values := map[string][]byte{}
	err := d.view(func(tx *bbolt.Tx) error { return d.readAll(tx, values) })
	if err == nil && !readOnly {
		err = d.prepare(errors.Is(statErr, fs.ErrNotExist))
	}
	if err != nil {
		d.close()
		return nil, nil, err
	}
	return d, values, nil
}

func (d *database) open(timeout time.Duration, readOnly bool) error {
	err := guard(func() (err error) {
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
	return err
}

// guard runs do and turns a panic into ErrCorrupt. bbolt panics on damaged pages, and a page beyond the end of a truncated file causes a
// memory fault.
func guard(do func() error) (err error) {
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
	return d.change(func(tx *bbolt.Tx) error {
		b := tx.Bucket(dataBucket)
		for _, save := range saves {
			var err error
			if key := []byte(save.Key); save.Value == nil {
				err = b.Delete(key)
			} else {
				err = b.Put(key, seal(key, save.Value))
			}
			if err != nil {
				return fmt.Errorf("%q: %w", save.Key, err)
			}
		}
		return nil
	})
}

// change runs a write transaction. After a panic, for example from a damaged free list, bbolt may hold its locks forever, so all later
// changes fail.
func (d *database) change(do func(*bbolt.Tx) error) error {
	if d.broken != nil {
		return d.broken
	}
	err := guard(func() error { return d.db.Update(do) })
	if errors.Is(err, ErrCorrupt) { // only guard returns this
		d.broken = err
	}
	return err
}

// prepare sets the file's mode and creates the buckets. It writes nothing to an initialized file, which can therefore be opened on a full
// disk.
func (d *database) prepare(fresh bool) error {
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
	err := d.change(func(tx *bbolt.Tx) error {
		meta, err := tx.CreateBucketIfNotExists(metaBucket)
		if err != nil {
			return err
		}
		if _, err := tx.CreateBucketIfNotExists(dataBucket); err != nil {
			return err
		}
		return meta.Put(schemaKey, strconv.AppendInt(nil, schema, 10))
	})
	if err != nil || !fresh {
		return err
	}
	return syncDir(filepath.Dir(d.path))
}

// view runs a read transaction.
func (d *database) view(do func(*bbolt.Tx) error) error {
	return guard(func() error { return d.db.View(do) })
}

// readAll checks the file and adds all its values to values.
func (d *database) readAll(tx *bbolt.Tx, values map[string][]byte) error {
	if info, err := os.Stat(d.path); err != nil || info.Size() < tx.Size() {
		return errors.Join(err, fmt.Errorf("%w: cut short", ErrCorrupt))
	}
	meta, data := tx.Bucket(metaBucket), tx.Bucket(dataBucket)
	if meta == nil && data == nil {
		if name, _ := tx.Cursor().First(); name != nil {
			return fmt.Errorf("%w: it belongs to another program", ErrCorrupt)
		}
		return nil // a new file
	}
	if meta == nil || data == nil {
		return fmt.Errorf("%w: a part is missing", ErrCorrupt)
	}
	if err := checkSchema(meta.Get(schemaKey), meta.Get(writerKey)); err != nil {
		return err
	}
	return data.ForEach(func(k, v []byte) (err error) {
		values[string(k)], err = unseal(k, v)
		return err
	})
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
		_ = d.change(func(tx *bbolt.Tx) error { return tx.Bucket(metaBucket).Put(writerKey, []byte(version)) })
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
		return fmt.Errorf("%s is %w; restore it from a backup, or move it away (or 'weave reset --force') to start "+
			"afresh under a new identity", path, err)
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
