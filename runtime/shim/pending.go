package shim

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// pendingFile is in the shim's directory. The daemon locks one byte of it for each container that it is attaching. The offset is the inode
// number of the container's network namespace. The kernel drops the locks however the daemon exits. Containers mount the file read-only, so
// they can only test the locks.
const pendingFile = "pending"

// Pending tells shims that weave is attaching their containers, which may have to wait for an address.
type Pending struct{ file *os.File }

// OpenPending opens the file in the directory that Install filled. The caller keeps it open as long as it attaches containers.
func OpenPending(d Dirs) (*Pending, error) {
	name := filepath.Join(d.Wait, pendingFile)
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	if err == nil {
		if err = f.Chmod(0o644); err != nil {
			_ = f.Close()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("open the wait shim's lock file: %w", err)
	}
	return &Pending{f}, nil
}

// Close drops all locks.
func (p *Pending) Close() error { return p.file.Close() }

// Begin marks the container with this network namespace as being attached.
func (p *Pending) Begin(inode uint64) error { return p.lock(inode, unix.F_WRLCK) }

// End removes the mark that Begin set.
func (p *Pending) End(inode uint64) error { return p.lock(inode, unix.F_UNLCK) }

func (p *Pending) lock(inode uint64, kind int16) error {
	return unix.FcntlFlock(p.file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: kind, Start: int64(inode), Len: 1})
}

// isPending reports whether the daemon is attaching the calling process's container. dir is the shim's directory.
func isPending(dir string) bool {
	var ns unix.Stat_t
	if err := unix.Stat("/proc/self/ns/net", &ns); err != nil {
		return false
	}
	f, err := os.Open(filepath.Join(dir, pendingFile))
	if err != nil {
		return false
	}
	defer f.Close()
	probe := unix.Flock_t{Type: unix.F_RDLCK, Start: int64(ns.Ino), Len: 1}
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &probe) == nil && probe.Type != unix.F_UNLCK
}
