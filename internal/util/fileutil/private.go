package fileutil

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// ErrTerminal is WritePrivate's error for a path that leads to a terminal.
var ErrTerminal = errors.New("it is a terminal")

// Restrict prepares w for a secret: if it is a regular file, it takes all access from other users, or fails.
func Restrict(w io.Writer) error {
	f, ok := w.(*os.File)
	if !ok {
		return nil
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() || info.Mode().Perm()&0o077 == 0 {
		return err
	}
	if err := f.Chmod(0o600); err != nil {
		return fmt.Errorf("other users could read the secret: %w; write to a file of your own, or to a pipe", err)
	}
	return nil
}

// WritePrivate writes secret data to a path that the user has named. Like cp, it writes through symbolic links, pipes and devices. A regular
// file gets mode 0600. It is replaced atomically, unless it is a mount point or named by a descriptor.
func WritePrivate(path, data string) error {
	if file := replaceable(path); file != "" {
		if err := place(file, data, 0o600, os.Rename); !errors.Is(err, unix.EBUSY) {
			return err
		}
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|unix.O_NOCTTY, 0o600)
	if err != nil {
		return err
	}
	return cmp.Or(overwrite(f, data), f.Close())
}

// replaceable returns the name of the new or regular file to which path leads, or "" if path must be opened instead.
func replaceable(path string) string {
	if own, err := os.Lstat(path); err != nil || own.Mode().IsRegular() {
		return path
	}
	target, err := os.Stat(path) // unlike EvalSymlinks, this obeys fs.protected_symlinks
	if err != nil || !target.Mode().IsRegular() || IsDescriptor(path) {
		return ""
	}
	file, _ := filepath.EvalSymlinks(path) // "" fails below
	if found, err := os.Lstat(file); err != nil || !os.SameFile(found, target) {
		return ""
	}
	return file
}

// IsDescriptor reports whether path names an open file of a process, as /dev/stdin does.
func IsDescriptor(path string) bool {
	return strings.HasPrefix(path, "/dev/std") || strings.HasPrefix(path, "/dev/fd/") || strings.HasPrefix(path, "/proc/")
}

// overwrite writes secret data to an open file of any type.
func overwrite(f *os.File, data string) error {
	if _, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS); err == nil {
		return ErrTerminal
	}
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if info.Mode().IsRegular() {
		if err := Restrict(f); err != nil {
			return err
		}
		if err := f.Truncate(0); err != nil {
			return err
		}
	}
	if _, err := f.WriteString(data); err != nil || info.Mode()&(fs.ModeNamedPipe|fs.ModeCharDevice) != 0 {
		return err
	}
	return f.Sync()
}
