package podman

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
)

// healthFile is the file in a container's RunDir to which Podman writes the status of its health check, at the start and after each run.
const healthFile = "healthcheck.log"

// RunDir returns Podman's directory for a running container, or "" if c does not reveal it. A container may have the /etc/hosts and
// resolv.conf of another, whose directory is next to its own.
func RunDir(c runtime.Container) string {
	for _, path := range []string{c.HostsPath, c.ResolvPath} {
		data := filepath.Dir(path)
		if dir := filepath.Dir(data); filepath.Base(data) == "userdata" && runtime.IsEngineID(filepath.Base(dir)) {
			return filepath.Join(filepath.Dir(dir), c.ID)
		}
	}
	return ""
}

// ReadHealth returns the status of the health check of the container with this RunDir. It returns "" if the container has no check, or
// while Podman writes the file.
func ReadHealth(dir string) runtime.Health {
	var log struct{ Status string }
	if text, err := os.ReadFile(filepath.Join(dir, healthFile)); err != nil || json.Unmarshal(text, &log) != nil {
		return ""
	}
	return runtime.HealthOf(log.Status, false)
}

// HealthWatcher reports when ReadHealth may have a new result. It needs no service and does not poll. It also knows sooner than the
// service's events: Podman 4.3 sends the event of a check before the check has run.
type HealthWatcher struct {
	fd     int
	events *os.File

	mu   sync.Mutex
	dirs map[int32]string // by watch descriptor; nil after Run
}

// NewHealthWatcher returns a watcher of no containers. Run releases it.
func NewHealthWatcher() (*HealthWatcher, error) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return nil, os.NewSyscallError("inotify_init1", err)
	}
	return &HealthWatcher{fd: fd, events: os.NewFile(uintptr(fd), "inotify"), dirs: map[int32]string{}}, nil
}

// Add watches a RunDir until Podman removes it.
func (w *HealthWatcher) Add(dir string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.dirs == nil {
		return fs.ErrClosed
	}
	wd, err := unix.InotifyAddWatch(w.fd, dir, unix.IN_CLOSE_WRITE|unix.IN_MOVED_TO)
	if err != nil {
		return &fs.PathError{Op: "watch", Path: dir, Err: err}
	}
	w.dirs[int32(wd)] = dir
	return nil
}

// Run calls changed with the IDs of containers until ctx ends.
func (w *HealthWatcher) Run(ctx context.Context, changed func(id string)) error {
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.dirs = nil
		w.events.Close()
	}()
	defer context.AfterFunc(ctx, func() { _ = w.events.SetReadDeadline(time.Unix(1, 0)) })()
	buf := make([]byte, 4096)
	for {
		n, err := w.events.Read(buf)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return nil
		}
		if err != nil {
			return err
		}
		for _, dir := range w.concerned(buf[:n]) {
			changed(filepath.Base(dir))
		}
	}
}

// concerned returns the directories that a sequence of events is about (inotify(7)).
func (w *HealthWatcher) concerned(events []byte) (dirs []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for order := binary.NativeEndian; len(events) > 0; events = events[unix.SizeofInotifyEvent+order.Uint32(events[12:]):] {
		switch wd, mask := int32(order.Uint32(events)), order.Uint32(events[4:]); {
		case mask&unix.IN_Q_OVERFLOW != 0:
			for _, dir := range w.dirs {
				dirs = append(dirs, dir)
			}
		case mask&unix.IN_IGNORED != 0:
			delete(w.dirs, wd)
		default:
			dirs = append(dirs, w.dirs[wd])
		}
	}
	return dirs
}
