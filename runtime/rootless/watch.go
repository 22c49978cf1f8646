package rootless

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/proc"
	"weave.example/weave/runtime"
)

// Watch detects whether a network namespace still has processes.
type Watch struct {
	id    runtime.Identity
	pid   int
	pidfd *os.File
}

// NewWatch watches the namespace id, in which the process pid runs.
func NewWatch(id runtime.Identity, pid int) (*Watch, error) {
	w := &Watch{id: id}
	return w, w.follow(pid)
}

func (w *Watch) follow(pid int) error {
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return fmt.Errorf("watch process %d: %w", pid, err)
	}
	if w.pidfd != nil {
		w.pidfd.Close()
	}
	w.pid, w.pidfd = pid, os.NewFile(uintptr(fd), "pidfd")
	return nil
}

// PID returns a process that was in the namespace at the last check.
func (w *Watch) PID() int { return w.pid }

// Lives reports whether the namespace has a process. If the watched process has left, it searches for another.
func (w *Watch) Lives() bool {
	if !w.ended() && identity(w.pid) == w.id {
		return true
	}
	for _, p := range proc.All() {
		if pid := p.PID(); identity(pid) == w.id && w.follow(pid) == nil && identity(pid) == w.id { // again: the PID may have been reused
			return true
		}
	}
	return false
}

func (w *Watch) ended() bool {
	fds := []unix.PollFd{{Fd: int32(w.pidfd.Fd()), Events: unix.POLLIN}}
	n, err := unix.Poll(fds, 0)
	return err != nil || n > 0
}

// Close releases the Watch.
func (w *Watch) Close() error { return w.pidfd.Close() }

// identity returns the network namespace of a process, or zero if it cannot be read.
func identity(pid int) runtime.Identity { return Identify(fmt.Sprintf("/proc/%d/ns/net", pid)) }

// Identify returns the identity of the namespace at path, or zero if it cannot be read.
func Identify(path string) runtime.Identity {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil {
		return runtime.Identity{}
	}
	return runtime.Identity{Dev: uint64(st.Dev), Inode: st.Ino}
}
