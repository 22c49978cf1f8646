package store

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

// restored is the suffix of a file that replaces the state file at the next Open.
const restored = ".restored"

// Backup writes a consistent copy of the file, including all earlier Keep changes.
func (s *Store) Backup(w io.Writer) error {
	var copied bytes.Buffer // buffered, so that a slow w does not block other writes
	if err := s.do(&job{copy: &copied}, s.timeouts.update); err != nil {
		return fmt.Errorf("cannot read the state: %w", err)
	}
	_, err := copied.WriteTo(w)
	return err
}

// BackupFile is like Backup, for a file that no daemon has open.
func BackupFile(path string, w io.Writer) error {
	if _, err := os.Stat(path); err != nil {
		return err
	}
	d, _, err := openDatabase(path, lockTimeout, true)
	if err != nil {
		return explain(path, err)
	}
	defer d.close()
	return d.copy(w)
}

func (d *database) copy(w io.Writer) error {
	if d.db == nil || d.broken != nil {
		return errors.Join(d.broken, errClosed)
	}
	defer func(file *os.File) { d.file = file }(d.file) // bbolt reopens the file through OpenFile, which overwrites d.file
	return d.view(func(tx *bbolt.Tx) error {
		_, err := tx.WriteTo(w)
		return err
	})
}

// Restore stages a backup to replace the state file at path at the next Open. If the backup is unusable, it returns an error and changes
// nothing. amend, unless nil, gets the backup's values and returns changes to the staged copy.
func Restore(path string, backup io.Reader, amend func(values map[string][]byte) []Save) error {
	if err := prepareDir(filepath.Dir(path)); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*")
	if err != nil {
		return explain(path, err)
	}
	defer os.Remove(f.Name()) // no effect after the rename
	defer f.Close()
	size, err := io.Copy(f, backup)
	if err = errors.Join(err, f.Sync()); err != nil {
		return explain(path, err)
	}
	if err := check(f.Name(), size); err != nil {
		return err
	}
	if err := amendFile(f.Name(), amend); err != nil {
		return explain(path, err)
	}
	if err := os.Rename(f.Name(), path+restored); err != nil {
		return explain(path, err)
	}
	return syncDir(filepath.Dir(path))
}

func amendFile(path string, amend func(map[string][]byte) []Save) error {
	if amend == nil {
		return nil
	}
	d, values, err := openDatabase(path, lockTimeout, false)
	if err != nil {
		return err
	}
	return errors.Join(d.write(amend(values)), d.close())
}

// check returns an error if the file at path is not a usable backup.
func check(path string, size int64) error {
	if size == 0 {
		return errors.New("it is empty")
	}
	d, values, err := openDatabase(path, lockTimeout, true)
	if badHeader(err) {
		return errors.New("it is not a backup of weave, or its beginning is damaged")
	}
	if err != nil {
		return err
	}
	defer d.close()
	if len(values) == 0 {
		return errors.New("it holds nothing")
	}
	return nil
}

// RestorePending reports whether a staged backup will replace path at the next Open.
func RestorePending(path string) bool {
	_, err := os.Stat(path + restored)
	return err == nil
}

// Remove removes the file at path and any staged backup.
func Remove(path string) error {
	var errs []error
	for _, name := range []string{path + restored, path + unfinished, path} {
		if err := os.Remove(name); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// Peek returns the values in the file at path. It reads a copy, so a daemon may have the file open. It can fail while that daemon writes.
func Peek(path string) (map[string][]byte, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	fd, err := unix.MemfdCreate("weave-state", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	copied := os.NewFile(uintptr(fd), path)
	defer copied.Close()
	if _, err := copied.Write(text); err != nil {
		return nil, err
	}
	d, values, err := openDatabase(fmt.Sprint("/proc/self/fd/", fd), lockTimeout, true)
	if err != nil {
		return nil, err
	}
	defer d.close()
	return values, nil
}
