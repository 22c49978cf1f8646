package store

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	bolterrors "go.etcd.io/bbolt/errors"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/diskfault"
	"weave.example/weave/internal/util/fileutil"
)

// Suffixes of the files beside the state file.
const (
	restored   = ".restored" // replaces the state file at the next Open
	format1    = ".format1"  // the state file as it was before its conversion
	unfinished = ".new"      // any of these files while it is being written
)

var (
	// errStale means that the file is whole, but cannot be changed in place: it has format 1, or was opened on a read-only disk.
	errStale   = errors.New("the file must be written anew")
	errChanged = fmt.Errorf("%w: another program has changed or removed it", ErrCorrupt)
)

// database is the state file of a Store. It is not safe for concurrent use.
type database struct {
	path     string
	version  string      // of this program; may be empty
	file     *file       // holds the lock
	seen     fs.FileInfo // file after this process last wrote it
	unusable error       // errStale or an ErrCorrupt, until replace succeeds
	original []byte      // the file in format 1, until its copy is on disk
}

// openDatabase opens the file and returns all its values. It creates a missing file, but writes nothing to an existing one, which can
// therefore be on a full or read-only disk.
func openDatabase(path, version string, timeout time.Duration) (*database, map[string][]byte, error) {
	if err := create(path); err != nil {
		return nil, nil, err
	}
	d := &database{path: path, version: version}
	f, err := openPath(path, timeout, false)
	if errors.Is(err, syscall.EROFS) {
		d.unusable = errStale
		f, err = openPath(path, timeout, true)
	}
	if err != nil {
		return nil, nil, err
	}
	d.file = f
	values, err := d.load()
	if err != nil {
		f.close()
		return nil, nil, err
	}
	return d, values, nil
}

// load returns the values of a file that was just opened, and makes the file private.
func (d *database) load() (map[string][]byte, error) {
	values, format, err := d.file.read()
	if err != nil {
		return nil, err
	}
	if format == 1 {
		d.unusable = errStale
		if d.original, err = d.file.content(); err != nil {
			return nil, err
		}
	}
	if d.seen, err = d.file.handle.Stat(); err != nil {
		return nil, err
	}
	if d.unusable == nil && d.seen.Mode().Perm() != 0o600 { // replace makes the others private
		err = d.file.handle.Chmod(0o600)
	}
	return values, err
}

// create creates a missing state file atomically. An empty or short file therefore always means damage.
func create(path string) error {
	defer lockDir(path)() // against another first start
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return writeValues(path, nil, "")
}

// openPath locks and opens the existing file at path.
func openPath(path string, timeout time.Duration, readOnly bool) (*file, error) {
	mode := os.O_RDWR
	if readOnly {
		mode = os.O_RDONLY
	}
	for {
		before, _ := os.Stat(path) // OpenFile reports the error
		handle, err := os.OpenFile(path, mode, 0)
		if err != nil {
			return nil, err
		}
		f, err := openExisting(handle, timeout, readOnly)
		if after, _ := os.Stat(path); os.SameFile(before, after) {
			return f, err
		}
		if err == nil { // the holder of the lock has replaced the file meanwhile
			f.close()
		}
	}
}

// write implements disk.
func (d *database) write(saves []Save) error {
	if d.changed() {
		d.unusable = errChanged
	}
	if d.unusable != nil || len(saves) == 0 {
		return d.unusable
	}
	err := d.file.write(saves, d.version)
	if errors.Is(err, ErrCorrupt) {
		d.unusable = err
	}
	d.seen, _ = d.file.handle.Stat() // without it, the file counts as changed
	return err
}

// changed reports whether another program has written, replaced or removed the file. bbolt would not notice, and would lose later writes.
func (d *database) changed() bool {
	now, _ := os.Stat(d.path) // SameFile is false without it
	return !os.SameFile(now, d.seen) || now.Size() != d.seen.Size() || !now.ModTime().Equal(d.seen.ModTime())
}

// verify implements disk.
func (d *database) verify() {
	if _, err := Peek(d.path); errors.Is(err, ErrCorrupt) || badHeader(err) || errors.Is(err, syscall.EIO) {
		d.unusable = errChanged
	}
}

// replace implements disk. The copy in format 1 is durable first, so that no crash loses it.
func (d *database) replace(values map[string][]byte) error {
	if d.takenOver() {
		return bolterrors.ErrTimeout
	}
	if d.original != nil {
		if err := writeWhole(d.path+format1, d.original); err != nil {
			return err
		}
		d.original = nil
	}
	target, _ := filepath.EvalSymlinks(d.path) // the file may be missing
	if err := writeValues(cmp.Or(target, d.path), values, d.version); err != nil {
		return err
	}
	f, err := openPath(d.path, lockTimeout, false)
	if err != nil {
		return err
	}
	_ = d.file.close() // it has no name any more
	d.file = f
	d.unusable = nil
	d.seen, err = f.handle.Stat()
	return err
}

// takenOver reports whether another process has locked a new file at the path.
func (d *database) takenOver() bool {
	other, err := os.Open(d.path)
	if err != nil {
		return false
	}
	defer other.Close()
	theirs, _ := other.Stat()
	ours, _ := d.file.handle.Stat()
	return !os.SameFile(theirs, ours) && errors.Is(unix.Flock(int(other.Fd()), unix.LOCK_SH|unix.LOCK_NB), unix.EWOULDBLOCK)
}

func (d *database) close() error { return d.file.close() }

// writeValues is like writeWhole, for a state file with values.
func writeValues(path string, values map[string][]byte, version string) error {
	content, err := encode(values, version)
	if err != nil {
		return err
	}
	return writeWhole(path, content)
}

// writeWhole creates or replaces a private file, atomically and durably. The temporary name is fixed, so that the next call or Remove
// deletes the secrets that a crash has left there.
func writeWhole(path string, content []byte) error {
	_ = os.Remove(path + unfinished) // only a crash leaves this file
	f, err := os.OpenFile(path+unfinished, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err = cmp.Or(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name())
		return err
	}
	return fileutil.Sync(filepath.Dir(path))
}

// lockDir locks the directory of path if it can. Not every file system locks directories.
func lockDir(path string) (unlock func()) {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return func() {}
	}
	_ = unix.Flock(int(dir.Fd()), unix.LOCK_EX)
	return func() { dir.Close() }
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
