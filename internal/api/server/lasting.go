package server

import (
	"context"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/diskfault"
	"weave.example/weave/internal/util/ticker"
)

// lastingInterval is how often a lasting socket checks that its file still exists.
const lastingInterval = time.Second

// lasting is a unix listener that recreates its socket after the file or its directory is removed, as happens when a user's last session
// ends. While the directory cannot be created, it listens at the spare path.
type lasting struct {
	path, spare string

	mode fs.FileMode     // of path's directory; used only by renew
	ctx  context.Context // ends with Close
	stop context.CancelFunc

	mu  sync.Mutex // guards now
	now *net.UnixListener
}

// listenLasting is like listenUnix, but returns a lasting socket. spare may be "".
func listenLasting(path, spare string) (*lasting, error) {
	s, err := listenUnix(path)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	l := &lasting{path: path, spare: spare, mode: 0o700, now: s, ctx: ctx, stop: stop}
	go func() {
		for range ticker.Every(ctx, lastingInterval) {
			l.renew(l.current())
		}
	}()
	return l, nil
}

// Accept implements net.Listener.
func (l *lasting) Accept() (net.Conn, error) {
	for {
		s := l.current()
		c, err := s.Accept()
		if err == nil || l.current() == s { // otherwise the socket was replaced
			return c, err
		}
	}
}

func (l *lasting) current() *net.UnixListener {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.now
}

// renew replaces a socket that was removed or is at the spare path.
func (l *lasting) renew(old *net.UnixListener) {
	if at := ticker.FileAt(l.path); at != (ticker.File{}) {
		if dir := ticker.FileAt(filepath.Dir(l.path) + "/."); dir != (ticker.File{}) && at.Mode&unix.S_IFMT == unix.S_IFSOCK {
			l.mode = fs.FileMode(dir.Mode).Perm()
		}
		return // this socket, or another daemon's, which must not be replaced
	}
	s, err := l.reopen()
	if err != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() != nil {
		s.Close()
		return
	}
	l.now = s
	old.SetUnlinkOnClose(old.Addr().String() == l.spare) // the new socket may use the main path
	old.Close()
}

// reopen listens at the main path. If its directory cannot be created, it uses the spare path, unless the socket is already there.
func (l *lasting) reopen() (*net.UnixListener, error) {
	path, mode := l.path, l.mode
	err := os.MkdirAll(filepath.Dir(path), mode)
	if err != nil && l.spare != "" && l.current().Addr().String() != l.spare {
		path, mode = l.spare, 0o700
		err = os.MkdirAll(filepath.Dir(path), mode)
	}
	if err == nil {
		err = diskfault.Owned(filepath.Dir(path)) // another user may have created it meanwhile
	}
	if err == nil {
		err = os.Chmod(filepath.Dir(path), mode) // regardless of the umask
	}
	if err != nil {
		return nil, err
	}
	return listenUnix(path)
}

// Close implements net.Listener.
func (l *lasting) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stop()
	return l.now.Close()
}

// Addr implements net.Listener.
func (l *lasting) Addr() net.Addr { return l.current().Addr() }
