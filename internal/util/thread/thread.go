package thread

import (
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// Run calls f on a thread that ends with f, so f may change the thread's namespaces and capabilities. The thread starts in the process's
// namespaces, which need not be the caller's.
func Run(f func() error) error {
	return locked(func() (bool, error) { return false, f() })
}

// Enter moves the calling thread into a namespace for good. kind is the namespace's CLONE_NEW flag, or 0 for any. The caller must be a
// function passed to Run, or the locked main thread of a process that is meant to move.
func Enter(ns *os.File, kind int) error {
	if kind == 0 || kind == unix.CLONE_NEWNS {
		// A thread cannot enter a mount namespace while it shares its root and working directory with others.
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			return os.NewSyscallError("unshare", err)
		}
	}
	return unix.Setns(int(ns.Fd()), kind)
}

// InNetwork calls f on a thread in a network namespace. f must not change the thread otherwise. If the thread cannot return to its own
// namespace, it is discarded.
func InNetwork(ns *os.File, f func() error) error {
	return locked(func() (bool, error) {
		own, err := os.Open("/proc/thread-self/ns/net")
		if err != nil {
			return true, fmt.Errorf("open own network namespace: %w", err)
		}
		defer own.Close()
		if err := Enter(ns, unix.CLONE_NEWNET); err != nil {
			return true, fmt.Errorf("enter network namespace %s: %w", ns.Name(), err)
		}
		err = f()
		return Enter(own, unix.CLONE_NEWNET) == nil, err
	})
}

// locked calls f on a new goroutine that is locked to its thread, and waits for it. The thread ends unless f reports that it is unchanged.
func locked(f func() (unchanged bool, err error)) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		unchanged, err := f()
		if unchanged {
			runtime.UnlockOSThread()
		}
		done <- err
	}()
	return <-done
}
