package diskfault

import (
	"fmt"
	"os"
	"syscall"
)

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
