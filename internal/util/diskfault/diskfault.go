// Package diskfault explains what users can do when a file cannot be read or written, for example because the disk is full or read-only, or
// the directory belongs to another user. It also creates private directories.
//
// Its functions are safe for concurrent use. Explain only inspects the file system, and leaves retries to the caller.
package diskfault

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
)

// Fault is a file system error with its remedy.
type Fault struct {
	Path   string
	Err    error // the errno
	Remedy string
}

func (f *Fault) Error() string { return fmt.Sprintf("%s: %v: %s", f.Path, f.Err, f.Remedy) }

// Unwrap returns the errno.
func (f *Fault) Unwrap() error { return f.Err }

// Explain returns a Fault for a file system error with a known remedy. It returns any other error, including nil, unchanged. path is used
// if the error names no file. variable is the environment variable that selects another directory.
func Explain(err error, path, variable string) error {
	var number syscall.Errno
	if _, done := errors.AsType[*Fault](err); done || !errors.As(err, &number) {
		return err
	}
	if at, ok := errors.AsType[*fs.PathError](err); ok && filepath.IsAbs(at.Path) {
		path = at.Path
	}
	if number == syscall.ENOTDIR || number == syscall.EACCES || number == syscall.EPERM {
		path = existing(path)
	}
	remedy := remedyOf(number, path)
	if remedy == "" {
		return err
	}
	return &Fault{Path: path, Err: number, Remedy: fmt.Sprintf("%s, or have %s name another directory", remedy, variable)}
}

func remedyOf(number syscall.Errno, path string) string {
	switch number {
	case syscall.ENOSPC:
		return "make room there (df, df -i)"
	case syscall.EDQUOT:
		return "make room there, or raise the quota"
	case syscall.EROFS:
		return "mount it writable"
	case syscall.EIO:
		return "the disk fails: see dmesg"
	case syscall.ENOTDIR, syscall.EEXIST:
		return "move the file away that is where a directory should be"
	case syscall.EISDIR:
		return "move the directory away that is where a file should be"
	case syscall.EACCES, syscall.EPERM:
		return allow(path)
	}
	return ""
}

// existing returns the longest prefix of path that exists.
func existing(path string) string {
	for path != filepath.Dir(path) {
		if _, err := os.Lstat(path); err == nil {
			break
		}
		path = filepath.Dir(path)
	}
	return path
}

// allow returns the remedy for a permission error, depending on who owns path.
func allow(path string) string {
	info, err := os.Lstat(path)
	if err != nil {
		return ""
	}
	is, ok := info.Sys().(*syscall.Stat_t)
	switch {
	case !ok:
		return ""
	case int(is.Uid) == os.Geteuid():
		return "allow it (chmod u+rwX, chattr -i)"
	}
	return fmt.Sprintf("it belongs to user %s: give it to %s (chown)", nameOf(int(is.Uid)), nameOf(os.Geteuid()))
}

func nameOf(uid int) string {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return u.Username
	}
	return strconv.Itoa(uid)
}

// Private creates a directory that only this user can access. It leaves an existing directory unchanged, but returns an error if other
// users could replace files in it.
func Private(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	if info.Mode().Perm()&0o022 != 0 {
		return fmt.Errorf("directory %s can be written by other users (mode %v): choose another, or chmod go-w", dir, info.Mode().Perm())
	}
	return Owned(dir)
}

// Owned returns an error if dir belongs to neither this user nor root. An owner can replace the directory's content regardless of its mode.
func Owned(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	is, ok := info.Sys().(*syscall.Stat_t)
	if !ok || is.Uid == 0 || int(is.Uid) == os.Geteuid() {
		return nil
	}
	return fmt.Errorf("directory %s belongs to user %s, who could replace files in it: choose another, or chown -R %s",
		dir, nameOf(int(is.Uid)), nameOf(os.Geteuid()))
}
