package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/ticker"
)

// The lock file shows which processes of a daemon are alive. It is never stale: the kernel releases a POSIX lock (fcntl(2), F_SETLK) when
// its holder exits, and reports the holder's PID to any process.
//
//	byte 0  the supervisor, or a daemon in the foreground
//	byte 1  the daemon under a supervisor
//
// A process loses its POSIX locks when it closes any descriptor of the file, so a holder must never open the file again.
const (
	lockOwner  = 0
	lockDaemon = 1
)

var errLocked = errors.New("another weave holds the lock")

// runLock is a held lock.
type runLock struct{ file *os.File }

// takeLock locks one byte of the lock file until the process ends or release is called. It returns errLocked if a process of another daemon
// holds a lock.
func takeLock(path string, place int64) (*runLock, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	lock := unix.Flock_t{Type: unix.F_WRLCK, Start: place, Len: 1}
	if place == lockOwner {
		lock.Len = 2 // also fail for a daemon whose supervisor was killed
	}
	if err := unix.FcntlFlock(f.Fd(), unix.F_SETLK, &lock); err != nil {
		f.Close()
		if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
			return nil, errLocked
		}
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	if place == lockOwner { // leave the second byte to the daemon
		unlock := unix.Flock_t{Type: unix.F_UNLCK, Start: lockDaemon, Len: 1}
		if err := unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unlock); err != nil {
			f.Close()
			return nil, fmt.Errorf("lock %s: %w", path, err)
		}
	}
	return &runLock{f}, nil
}

// release releases the lock. l may be nil.
func (l *runLock) release() {
	if l != nil {
		l.file.Close()
	}
}

// lockHolders returns the PIDs of the processes that hold a lock, the supervisor first. The PID is 0 for a process in another PID
// namespace.
func lockHolders(path string) ([]int, error) {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var pids []int
	for _, place := range []int64{lockOwner, lockDaemon} {
		lock := unix.Flock_t{Type: unix.F_WRLCK, Start: place, Len: 1}
		if err := unix.FcntlFlock(f.Fd(), unix.F_GETLK, &lock); err != nil {
			return nil, fmt.Errorf("query lock %s: %w", path, err)
		}
		if lock.Type != unix.F_UNLCK {
			pids = append(pids, int(lock.Pid))
		}
	}
	return pids, nil
}

// locksInterval is how often a daemon checks that the lock file in its run directory still exists.
const locksInterval = 2 * time.Second

// locks holds a lock in each of the daemon's directories. Each lock file contains the path of the other directory. The run directory can
// vanish while the daemon runs, as a user's does after the last session. Its lock is taken again when it is back.
type locks struct {
	dirs  dirs
	place int64
	state *runLock
	stop  chan struct{}

	mu   sync.Mutex // guards the fields below
	run  *runLock
	seen ticker.File // the file at the lock's path when it was last found to be run's file
}

// takeLocks calls takeLock for both directories. If the state directory is full or read-only, the daemon runs without that lock.
func takeLocks(d dirs, place int64) (*locks, error) {
	l := &locks{dirs: d, place: place, stop: make(chan struct{})}
	var err error
	if d.state != d.run { // with one file, closing either descriptor would release both locks
		if l.state, err = takeLock(d.stateLockPath(), place); err != nil && !isTransientDiskError(err) {
			return nil, err
		}
		l.state.note(d.run)
	}
	if l.run, err = takeLock(d.lockPath(), place); err != nil {
		l.state.release()
		return nil, err
	}
	l.run.note(d.state)
	go l.keep()
	return l, nil
}

func (l *locks) release() {
	close(l.stop)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.run.release()
	l.state.release()
}

func (l *locks) keep() {
	tick := ticker.New(locksInterval)
	defer tick.Stop()
	for {
		select {
		case <-l.stop:
			return
		case <-tick.C:
			l.renew()
		}
	}
}

// renew locks the file in the run directory again if the locked file was removed or replaced. It does not create the directory; the code
// that listens on sockets there does.
func (l *locks) renew() {
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case <-l.stop:
		return
	default:
	}
	if at := ticker.FileAt(l.dirs.lockPath()); at != (ticker.File{}) && at == l.seen {
		return
	}
	held, err := l.run.file.Stat()
	if err != nil {
		return
	}
	at := ticker.FileAt(l.dirs.lockPath())
	if now, err := os.Stat(l.dirs.lockPath()); err == nil && os.SameFile(held, now) {
		l.seen = at
		return
	}
	f, err := os.OpenFile(l.dirs.lockPath(), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return
	}
	lock := unix.Flock_t{Type: unix.F_WRLCK, Start: l.place, Len: 1}
	if unix.FcntlFlock(f.Fd(), unix.F_SETLK, &lock) != nil { // another daemon has taken it
		f.Close()
		return
	}
	l.run.release()
	l.run = &runLock{f}
	l.run.note(l.dirs.state)
}

// note writes the path of the daemon's other directory into the lock file. If that fails, the daemon can be found only through this
// directory.
func (l *runLock) note(path string) {
	if l == nil {
		return
	}
	if _, err := l.file.WriteAt([]byte(path), 0); err == nil {
		_ = l.file.Truncate(int64(len(path)))
	}
}

// heldNote returns the path in a lock file, or "" if no process holds the lock.
func heldNote(path string) string {
	if pids, err := lockHolders(path); err != nil || len(pids) == 0 {
		return ""
	}
	text, err := os.ReadFile(path)
	if err != nil || !filepath.IsAbs(string(text)) {
		return ""
	}
	return string(text)
}
