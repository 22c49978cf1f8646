package hook

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/signal"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/textfile"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/hostsfile"
)

// ProblemMessage is the log message for a problem that a hook reports.
const ProblemMessage = "an engine's hook reports"

// Parse decodes a hook's request.
func Parse(req api.HookRequest) (runtime.Hook, error) {
	h, err := runtime.ParseHook(req.State, req.Config, req.Name, req.Labels)
	h.Container.Engine = req.Engine
	return h, err
}

// Wanted reports whether the container's own settings ask for it to be attached. Other containers can start without a daemon.
func Wanted(req api.HookRequest) (bool, error) {
	h, err := Parse(req)
	if err != nil {
		return false, err
	}
	request, err := runtime.RequestOf(h.Container, req.All)
	return request.Wanted, err
}

// IsContainerID reports whether id is the ID of an engine's container. Podman also runs its hooks for the steps of a build.
func IsContainerID(id string) bool { return runtime.IsEngineID(id) }

// Joins reports whether the container shares the network of another one, which may be attached.
func Joins(req api.HookRequest) bool {
	h, err := Parse(req)
	return err == nil && h.Joins
}

// WriteFiles writes the container's resolv.conf and hosts files according to the daemon's reply. It must run in the engine's mounts. If
// later is true, the engine writes its files after the hooks, and the caller must run FinishFiles.
func WriteFiles(req api.HookRequest, reply api.HookReply) (later bool, err error) {
	h, r, err := resolverOf(req, reply)
	if err == nil && r.Domain != "" {
		later, err = writeResolvConf(h, r)
	}
	path, hosts := hostsOf(h, reply)
	if err != nil || path == "" {
		return later, err
	}
	if info, err := os.Stat(path); err == nil && info.Size() == 0 {
		return true, nil
	}
	return later, hostsfile.Write(path, hosts)
}

// FinishFiles waits until the engine has written the container's files and then adds weave's entries. It calls watching as soon as it can
// no longer miss a write.
func FinishFiles(ctx context.Context, req api.HookRequest, reply api.HookReply, watching func()) error {
	h, r, err := resolverOf(req, reply)
	if err != nil {
		return err
	}
	engines := h.Container.ResolvPath
	if path, hosts := hostsOf(h, reply); path != "" {
		resume := stall(engines) // Podman writes /etc/hosts, then resolv.conf, and then starts the container
		if _, err = awaitWritten(ctx, path, watching); err == nil {
			err = hostsfile.Write(path, hosts)
		}
		resume()
	}
	if err != nil || engines == "" || r.Domain == "" {
		return err
	}
	was, err := awaitWritten(ctx, engines, watching)
	if err != nil {
		return err
	}
	old := textfile.Lenient(was)
	return textfile.Overwrite(engines, string(was), r.Merge(old))
}

// awaitWritten waits until a file has been written completely and returns its content.
func awaitWritten(ctx context.Context, path string, watching func()) ([]byte, error) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return nil, os.NewSyscallError("inotify_init1", err)
	}
	events := os.NewFile(uintptr(fd), "inotify")
	defer events.Close()
	defer context.AfterFunc(ctx, func() { _ = events.SetReadDeadline(time.Unix(1, 0)) })()
	if _, err := unix.InotifyAddWatch(fd, path, unix.IN_CLOSE_WRITE|unix.IN_DELETE_SELF); err != nil {
		return nil, &fs.PathError{Op: "watch", Path: path, Err: err}
	}
	buf := make([]byte, 4096)
	for {
		text, err := os.ReadFile(path)
		if err != nil || strings.HasSuffix(string(text), "\n") {
			return text, err
		}
		watching()
		if _, err := events.Read(buf); err != nil {
			return nil, errors.Join(ctx.Err(), err)
		}
	}
}

// maxStall is the longest time that stall blocks a writer.
const maxStall = time.Second

// stall blocks any process that opens the file for writing until resume is called. It uses a file lease (fcntl(2)) and has no effect if the
// kernel refuses the lease.
func stall(path string) (resume func()) {
	f, err := os.Open(path)
	if err != nil {
		return func() {}
	}
	waits := make(chan os.Signal, 1)
	signal.Notify(waits, unix.SIGIO)
	_, _ = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
	go func() {
		if _, ok := <-waits; ok {
			time.AfterFunc(maxStall, func() { f.Close() })
		}
	}()
	return func() {
		signal.Stop(waits)
		close(waits)
		f.Close()
	}
}
