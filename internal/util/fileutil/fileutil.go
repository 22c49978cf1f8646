package fileutil

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Exists reports whether path leads to a file of any type.
func Exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// IsDir reports whether path leads to a directory.
func IsDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// Vanished reports whether a directory is missing from its parent. Without the parent, its file system may just not be mounted yet.
func Vanished(dir string) bool {
	_, err := os.Stat(dir)
	_, parent := os.Stat(filepath.Dir(dir))
	return errors.Is(err, fs.ErrNotExist) && parent == nil
}

// Text returns the contents of a file, or "" if it cannot be read.
func Text(path string) string {
	text, _ := os.ReadFile(path)
	return string(text)
}

// Remove removes files. A file that does not exist is not an error.
func Remove(paths ...string) error {
	var errs []error
	for _, path := range paths {
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// Replace writes a file atomically, unless it already has that text and grants no more than mode.
func Replace(path, text string, mode fs.FileMode) error {
	if info, err := os.Stat(path); err == nil && info.Mode().Perm()&^mode == 0 && Text(path) == text {
		return nil
	}
	return place(path, text, mode, os.Rename)
}

// Create writes a new file atomically, also on NFS. The error wraps fs.ErrExist if the file exists.
func Create(path, text string, mode fs.FileMode) error {
	return place(path, text, mode, func(from, to string) error {
		err := os.Link(from, to)
		if err != nil && !Exists(to) { // the file system may have no hard links
			return os.Rename(from, to)
		}
		return err
	})
}

// place writes a temporary file, and calls place to give it its path.
func place(path, text string, mode fs.FileMode, place func(from, to string) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), "."+strings.TrimPrefix(filepath.Base(path), ".")+"-*")
	if failed, is := errors.AsType[*fs.PathError](err); is { // the temporary name would puzzle the user
		failed.Path = path
	}
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.WriteString(text)
	if err := cmp.Or(err, f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return err
	}
	return place(f.Name(), path)
}

// InMemory returns a new file that exists only in memory. The name appears in /proc.
func InMemory(name string) (*os.File, error) {
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

// Program returns the path of this program, with symbolic links resolved.
func Program() (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("cannot tell where weave is installed: %w", err)
	}
	return filepath.EvalSymlinks(self)
}

// OnDisk reports whether path is on a file system that only one machine can mount.
func OnDisk(path string) bool {
	const zfsMagic = 0x2fc12fc1
	local := []uint32{
		unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.BCACHEFS_SUPER_MAGIC,
		unix.ECRYPTFS_SUPER_MAGIC, zfsMagic,
	}
	var fs unix.Statfs_t
	return unix.Statfs(path, &fs) == nil && slices.Contains(local, uint32(fs.Type))
}

// IndentedJSON returns the text of a JSON file for v, which must be plain data.
func IndentedJSON(v any) string {
	text, _ := json.MarshalIndent(v, "", "  ")
	return string(text) + "\n"
}

// LastLines returns the last n lines of text, or all if n is negative.
func LastLines(text []byte, n int) []byte {
	if n < 0 {
		return text
	}
	at := len(text)
	for ; n > 0 && at > 0; n-- {
		at = bytes.LastIndexByte(text[:at-1], '\n') + 1
	}
	return text[at:]
}

// Sync makes a file or a directory survive a power failure.
func Sync(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}
