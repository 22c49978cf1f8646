package nstest

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// BusySocket returns the path of a listening unix socket whose backlog is full.
func BusySocket(t testing.TB) string {
	t.Helper()
	socket := func() int {
		fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Close(fd) })
		return fd
	}
	addr, listener := &unix.SockaddrUnix{Name: filepath.Join(t.TempDir(), "s")}, socket()
	err := unix.Bind(listener, addr)
	if err == nil {
		err = unix.Listen(listener, 0)
	}
	for err == nil {
		err = unix.Connect(socket(), addr)
	}
	if err != unix.EAGAIN {
		t.Fatal(err)
	}
	return addr.Name
}
