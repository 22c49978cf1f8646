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

// The lock file says which processes of a daemon are alive, and it says so truly: the kernel drops a POSIX lock
// (fcntl(2), F_SETLK) with its holder, and tells anybody the holder's pid.
//
//	byte 0  the supervisor, or a daemon in the foreground
//	byte 1  the daemon under a supervisor
//
// POSIX locks have one trap: a process that closes any descriptor of the file loses its locks. Whoever holds one never
// opens the file again.
const (
	lockOwner  = 0
	lockDaemon = 1
)

var errLocked = errors.New("another weave holds the lock")

// runLock is a held lock.
type runLock struct{ file *os.File }

// takeLock locks one byte of the lock file until the process ends or release is called. It fails with errLocked when
// any other process holds a lock that stands for a daemon of its own.
func takeLock(path string, place int64) (*runLock, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	lock := unix.Flock_t{Type: unix.F_WRLCK, Start: place, Len: 1}
	if place == lockOwner {
		lock.Len = 2 // a daemon whose supervisor was killed counts as well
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

// release lets go of the lock, if there is one.
func (l *runLock) release() {
	if l != nil {
		l.file.Close()
	}
}

// lockHolders lists the processes that hold a lock, the supervisor first. A pid is 0 when the process is out of our
// sight (another pid namespace).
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

// locksInterval is how often a daemon looks whether its run directory is there.
const locksInterval = 2 * time.Second

// locks are what a process of a daemon holds: a lock in each of its directories, with the path of the other one in the file. The
// run directory may go while the daemon lives, as a user's does with the last session; the lock there is taken again when it is back.
type locks struct {
	dirs  dirs
	place int64
	state *runLock
	stop  chan struct{}

	mu   sync.Mutex // guards what follows
	run  *runLock
	seen ticker.File // what was at its path when that was run's
}

// takeLocks is takeLock for both directories. A disk that is full or read-only has no lock, and its daemon runs all the same.
func takeLocks(d dirs, place int64) (*locks, error) {
	l := &locks{dirs: d, place: place, stop: make(chan struct{})}
	var err error
	if d.state != d.run { // closing one of two would let go of both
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

// renew takes the lock in the run directory again if its file is no longer the one that we hold. The directory is made by whoever
// has sockets there.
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
	if unix.FcntlFlock(f.Fd(), unix.F_SETLK, &lock) != nil { // another daemon has come
		f.Close()
		return
	}
	l.run.release()
	l.run = &runLock{f}
	l.run.note(l.dirs.state)
}

// note writes the path of the daemon's other directory into the file. Without it the daemon is found by the file's own place only.
func (l *runLock) note(path string) {
	if l == nil {
		return
	}
	if _, err := l.file.WriteAt([]byte(path), 0); err == nil {
		_ = l.file.Truncate(int64(len(path)))
	}
}

// heldNote returns the note in a lock file, and "" if no process holds the file.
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
