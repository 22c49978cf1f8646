package launch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/ticker"
	"weave.example/weave/internal/util/wait"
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

// takeLock locks one byte of the lock file until the process ends or closes the returned file. It returns errLocked if a process of another
// daemon holds a lock.
func takeLock(path string, place int64) (*os.File, error) {
	if place == lockDaemon {
		return lockBytes(path, lockDaemon, 1)
	}
	f, err := lockBytes(path, lockOwner, 2) // also fail for a daemon whose supervisor was killed
	if err != nil {
		return nil, err
	}
	unlock := unix.Flock_t{Type: unix.F_UNLCK, Start: lockDaemon, Len: 1} // leave the second byte to the daemon
	if err := unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unlock); err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return f, nil
}

// lockBytes opens or creates a file and locks count bytes of it, from start.
func lockBytes(path string, start, count int64) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Start: start, Len: count}); err != nil {
		f.Close()
		if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
			return nil, errLocked
		}
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return f, nil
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

// takeLocks calls takeLock for both directories, and writes the path of the other directory into each lock file. If the state directory is
// full or read-only, the daemon runs without that lock.
func takeLocks(d Dirs, place int64) (release func(), err error) {
	var state *os.File    // may stay nil, for which the methods of File only return an error
	if d.State != d.Run { // with one file, closing either descriptor would release both locks
		if state, err = takeLock(d.stateLockPath(), place); err != nil && !isTransientDiskError(err) {
			return nil, err
		}
		writeNote(state, d.Run)
	}
	run, err := takeLock(d.lockPath(), place)
	if err != nil {
		state.Close()
		return nil, err
	}
	writeNote(run, d.State)
	return wait.Alongside(context.Background(), func(ctx context.Context) {
		defer state.Close()
		keepRunLock(ctx, d, place, run)
	}), nil
}

// keepRunLock holds the lock in the run directory until ctx ends. The directory can vanish meanwhile, as a user's does after the last
// session. keepRunLock takes the lock again when the code that listens on sockets has recreated the directory.
func keepRunLock(ctx context.Context, d Dirs, place int64, held *os.File) {
	var seen ticker.File // the file at the lock's path when it was last found to be held
	for range ticker.Every(ctx, locksInterval) {
		at := ticker.FileAt(d.lockPath())
		if at != (ticker.File{}) && at == seen {
			continue
		}
		ours, err := held.Stat()
		if err != nil {
			continue
		}
		if now, err := os.Stat(d.lockPath()); err == nil && os.SameFile(ours, now) {
			seen = at
		} else if next, err := lockBytes(d.lockPath(), place, 1); err == nil { // fails if another daemon has taken it
			held.Close()
			held = next
			writeNote(held, d.State)
		}
	}
	held.Close()
}

// writeNote writes the path of the daemon's other directory into a lock file. If that fails, the daemon can be found only through this
// directory.
func writeNote(lock *os.File, path string) {
	if _, err := lock.WriteAt([]byte(path), 0); err == nil {
		_ = lock.Truncate(int64(len(path)))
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

// AwaitLocks waits until no other daemon holds the locks. It calls held whenever it finds that one does.
func (h *Host) AwaitLocks(ctx context.Context, held func()) error {
	var err error
	free := wait.Until(ctx, exitPollInterval, func() bool {
		var release func()
		if release, err = takeLocks(h.Dirs, lockOwner); err == nil {
			release()
		} else if errors.Is(err, errLocked) {
			held()
		}
		return !errors.Is(err, errLocked)
	})
	if !free {
		return ctx.Err()
	}
	return err
}
