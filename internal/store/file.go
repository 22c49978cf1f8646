package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/store/upgrade"
	"weave.example/weave/internal/util/fileutil"
)

// Names inside the file. The first transaction creates both buckets.
var (
	metaBucket = []byte("weave")
	dataBucket = []byte("state")
	schemaKey  = []byte("schema")
	writerKey  = []byte("writer") // version of the daemon that last wrote the file
	countKey   = []byte("count")  // the ID of a transaction and the number of values after it, 8 bytes each, big endian
)

// file is an open bbolt database, on disk or in memory. It is not safe for concurrent use.
type file struct {
	db       *bbolt.DB
	handle   *os.File // the file that db uses
	panicked bool     // db may hold its locks forever
}

// openFile locks handle and opens it as a database. It initializes an empty one, and closes handle after an error.
func openFile(handle *os.File, timeout time.Duration, readOnly bool) (*file, error) {
	f := &file{handle: handle}
	err := Guard(func() (err error) {
		f.db, err = bbolt.Open(handle.Name(), 0o600, &bbolt.Options{
			Timeout:      timeout,
			ReadOnly:     readOnly,
			FreelistType: bbolt.FreelistMapType,
			OpenFile:     func(string, int, os.FileMode) (*os.File, error) { return handle, nil },
		})
		return err
	})
	if err == nil {
		return f, nil
	}
	f.forceClose()
	if strings.HasPrefix(err.Error(), "file size too small") { // bbolt has no value for this error
		return nil, errCutShort
	}
	return nil, err
}

// openExisting is like openFile, but refuses an empty file.
func openExisting(handle *os.File, timeout time.Duration, readOnly bool) (*file, error) {
	if info, err := handle.Stat(); err == nil && info.Size() == 0 {
		handle.Close()
		return nil, fmt.Errorf("%w: it is empty", ErrCorrupt)
	}
	return openFile(handle, timeout, readOnly)
}

// encode returns a whole file of the current format that holds values. It needs no disk.
func encode(values map[string][]byte, version string) ([]byte, error) {
	handle, err := fileutil.InMemory("weave-state")
	if err != nil {
		return nil, err
	}
	f, err := openFile(handle, lockTimeout, false)
	if err != nil {
		return nil, err
	}
	defer f.close()
	err = f.db.Update(func(tx *bbolt.Tx) error {
		meta, err := tx.CreateBucket(metaBucket)
		if err != nil {
			return err
		}
		if _, err := tx.CreateBucket(dataBucket); err != nil {
			return err
		}
		if err := meta.Put(schemaKey, strconv.AppendInt(nil, schema, 10)); err != nil {
			return err
		}
		var saves []Save
		for _, key := range slices.Sorted(maps.Keys(values)) { // bbolt takes quadratic time for keys in random order
			saves = append(saves, Save{Key: key, Value: append([]byte{}, values[key]...)}) // nil would delete
		}
		return applySaves(tx, saves, version)
	})
	if err != nil {
		return nil, err
	}
	return f.content()
}

// decode returns the values of the whole file in r, in the current format. It needs no disk. Unless readOnly is set, it also loads the free
// list, as Open does.
func decode(r io.Reader, readOnly bool) (map[string][]byte, error) {
	handle, err := fileutil.InMemory("weave-state")
	if err != nil {
		return nil, err
	}
	if _, err := io.Copy(handle, r); err != nil {
		handle.Close()
		return nil, err
	}
	f, err := openExisting(handle, lockTimeout, readOnly)
	if err != nil {
		return nil, err
	}
	defer f.close()
	values, _, err := f.read()
	return values, err
}

// content returns the part of the file that the database uses.
func (f *file) content() (content []byte, err error) {
	err = f.view(func(tx *bbolt.Tx) error {
		content = make([]byte, tx.Size())
		_, err := f.handle.ReadAt(content, 0)
		return err
	})
	return content, err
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

// view runs a read transaction.
func (f *file) view(do func(*bbolt.Tx) error) error {
	return Guard(func() error { return f.db.View(do) })
}

// read returns all values in the current format, and the format that the file has. Reading everything detects damage at the start rather
// than when a value is needed.
func (f *file) read() (values map[string][]byte, format int, err error) {
	values = map[string][]byte{}
	err = f.view(func(tx *bbolt.Tx) error {
		if format, err = f.checkLayout(tx); err != nil {
			return err
		}
		return readValues(tx, values)
	})
	if err != nil {
		return nil, 0, err
	}
	if format == 1 {
		if err := upgrade.FromFormat1(values); err != nil {
			return nil, 0, fmt.Errorf("convert from format 1: %w", err)
		}
	}
	return values, format, nil
}

// checkLayout checks that the file is a whole state file, and returns its format.
func (f *file) checkLayout(tx *bbolt.Tx) (format int, _ error) {
	if info, err := f.handle.Stat(); err != nil || info.Size() < tx.Size() {
		return 0, errors.Join(err, errCutShort)
	}
	meta, data := tx.Bucket(metaBucket), tx.Bucket(dataBucket)
	if name, _ := tx.Cursor().First(); meta == nil && data == nil && name != nil {
		return 0, fmt.Errorf("%w: it belongs to another program", ErrCorrupt)
	}
	if meta == nil || data == nil {
		return 0, fmt.Errorf("%w: a part is missing", ErrCorrupt)
	}
	return parseSchema(meta.Get(schemaKey), meta.Get(writerKey))
}

// parseSchema returns the format of a file, or an error if this program cannot read it.
func parseSchema(text, writer []byte) (int, error) {
	n, err := strconv.Atoi(string(text))
	switch {
	case err != nil || n < 1:
		return 0, fmt.Errorf("%w: schema version %q", ErrCorrupt, text)
	case n > schema:
		by := "a later version of weave"
		if len(writer) > 0 {
			by = "weave " + string(writer)
		}
		return 0, fmt.Errorf("written by %s (schema %d, this one knows %d): use that version, or 'weave reset' to start afresh", by, n, schema)
	}
	return n, nil
}

// readValues checks all values of the file and adds them to values.
func readValues(tx *bbolt.Tx, values map[string][]byte) error {
	err := tx.Bucket(dataBucket).ForEach(func(k, v []byte) (err error) {
		values[string(k)], err = unseal(k, v)
		return err
	})
	if count, known := countAfter(tx, tx.ID()); err == nil && known && count != uint64(len(values)) {
		return fmt.Errorf("%w: it has %d of %d values", ErrCorrupt, len(values), count)
	}
	return err
}

// write applies saves atomically. If the last step of the commit fails, they may be in the file despite the error. After ErrCorrupt, for
// example from a damaged free list, the caller may only close the file.
func (f *file) write(saves []Save, version string) error {
	err := Guard(func() error {
		return f.db.Update(func(tx *bbolt.Tx) error { return applySaves(tx, saves, version) })
	})
	f.panicked = errors.Is(err, ErrCorrupt) // only Guard returns this
	return err
}

// applySaves applies saves, and records the writer's version, if any, and the number of values. Checksums cannot reveal that a damaged page
// has lost some.
func applySaves(tx *bbolt.Tx, saves []Save, version string) error {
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
	meta := tx.Bucket(metaBucket)
	if version != "" {
		if err := meta.Put(writerKey, []byte(version)); err != nil {
			return err
		}
	}
	record := binary.BigEndian.AppendUint64(nil, uint64(tx.ID()))
	return meta.Put(countKey, binary.BigEndian.AppendUint64(record, count))
}

// countAfter returns the number of values after the transaction id, if that recorded it. In format 1 that is optional.
func countAfter(tx *bbolt.Tx, id int) (count uint64, known bool) {
	record := tx.Bucket(metaBucket).Get(countKey)
	if len(record) != 16 || binary.BigEndian.Uint64(record) != uint64(id) {
		return 0, false
	}
	return binary.BigEndian.Uint64(record[8:]), true
}

// close releases the file.
func (f *file) close() error {
	if f.panicked {
		f.forceClose()
		return nil
	}
	return f.db.Close()
}

// forceClose unlocks and closes the file when bbolt could not. After a panic its memory mapping remains and would keep the flock(2) lock.
func (f *file) forceClose() {
	_ = unix.Flock(int(f.handle.Fd()), unix.LOCK_UN)
	f.handle.Close()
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
