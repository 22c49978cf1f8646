package store

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"

	"weave.example/weave/internal/util/fileutil"
)

// A bbolt file has boltMagic at magicOffset, in the byte order of its machine.
const (
	boltMagic   = 0xED0CDAED
	magicOffset = 16
)

// maxBackup limits the bytes of a backup, which is read into memory. Other programs have far larger bbolt files.
const maxBackup = 1 << 30

var errNoBackup = errors.New("it is not a backup of weave, or its beginning is damaged")

// Backup returns a whole state file with the values in memory. It works whatever the state of the disk.
func (s *Store) Backup() ([]byte, error) { return encode(s.valuesAfter(nil), s.version) }

// BackupFile checks a file that no daemon has open, and writes it to w in the format that it has.
func BackupFile(path string, w io.Writer) error {
	f, err := openPath(path, lockTimeout, true)
	if err != nil {
		return explain(path, err)
	}
	defer f.close()
	if _, _, err := f.read(); err != nil {
		return explain(path, err)
	}
	content, err := f.content()
	if err != nil {
		return explain(path, err)
	}
	_, err = w.Write(content)
	return err
}

// ReadBackup checks a backup of any format, and returns its values in the current one. It writes no file, and reads only the beginning of
// a file of another kind.
func ReadBackup(backup io.Reader) (map[string][]byte, error) {
	r := bufio.NewReader(backup)
	switch head, err := r.Peek(magicOffset + 4); {
	case err != nil && !errors.Is(err, io.EOF):
		return nil, err
	case len(head) == 0:
		return nil, errors.New("it is empty")
	case err != nil || binary.NativeEndian.Uint32(head[magicOffset:]) != boltMagic:
		return nil, errNoBackup
	}
	limited := &io.LimitedReader{R: r, N: maxBackup + 1}
	values, err := decode(limited, true)
	switch {
	case limited.N == 0:
		return nil, errors.New("it has more than 1 GiB, so it is not a backup of weave")
	case badHeader(err):
		return nil, errNoBackup
	case err == nil && len(values) == 0:
		return nil, errors.New("it holds nothing")
	}
	return values, err
}

// Restore applies saves to the values of a backup, and stages them to replace the state file at path at the next Open.
func Restore(path string, values map[string][]byte, saves []Save) error {
	if err := prepareDir(filepath.Dir(path)); err != nil {
		return err
	}
	defer lockDir(path)() // against another restore
	applyTo(values, saves)
	if err := writeValues(path+restored, values, ""); err != nil {
		return explain(path, err)
	}
	return nil
}

// RestorePending reports whether a staged backup will replace path at the next Open.
func RestorePending(path string) bool { return fileutil.Exists(path + restored) }

// Remove removes the file at path, any staged backup, and the copy in format 1.
func Remove(path string) error {
	var errs []error
	for _, name := range []string{path + restored, path + format1, path} {
		errs = append(errs, fileutil.Remove(name+unfinished, name))
	}
	return errors.Join(errs...)
}

// Peek returns the values in the file at path, in the current format. It reads a copy, so a daemon may have the file open. It can fail
// while that daemon writes.
func Peek(path string) (map[string][]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return decode(f, false)
}

// Snapshot returns a Store with the values that Peek finds. Changes to it stay in memory.
func Snapshot(path string) (*Store, error) {
	values, err := Peek(path)
	if err != nil {
		return nil, explain(path, err)
	}
	return newStore(path, "", values, noDisk{}), nil
}

// noDisk discards all changes.
type noDisk struct{}

func (noDisk) write([]Save) error              { return nil }
func (noDisk) verify()                         {}
func (noDisk) replace(map[string][]byte) error { return nil }
func (noDisk) close() error                    { return nil }
