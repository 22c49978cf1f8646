// Package nstest makes network namespaces and sockets for tests.
package nstest

import (
	"fmt"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/skip"
)

// New makes a network namespace, calls fn in it unless it is nil, and returns the namespace's path. The test is skipped without root.
func New(t testing.TB, fn func() error) string {
	t.Helper()
	type made struct {
		file *os.File
		err  error
	}
	done := make(chan made, 1)
	go func() {
		runtime.LockOSThread() // and never unlocked: the thread ends with its namespace entered
		m := made{err: unix.Unshare(unix.CLONE_NEWNET)}
		if m.err == nil {
			m.file, m.err = os.Open("/proc/thread-self/ns/net")
		}
		if m.err == nil && fn != nil {
			m.err = fn()
		}
		done <- m
	}()
	m := <-done
	if m.err != nil {
		skip.Because(t, "network namespaces need root:", m.err)
	}
	t.Cleanup(func() { m.file.Close() })
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), m.file.Fd())
}
