package hook

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/textfile"
	"weave.example/weave/runtime"
)

const (
	resolvConf = "resolv.conf" // the engine's name for the file that a container mounts at /etc/resolv.conf
	// ownResolvConf is weave's file in the same directory. From 4.4 on, Podman writes resolv.conf after the hooks, which would drop weave's
	// name server.
	ownResolvConf = "weave-" + resolvConf
)

// WriteFiles writes the container's resolv.conf and hosts files according to the daemon's reply. It must run in the engine's mounts. If
// later is true, the engine writes its files after the hooks, and the caller must run FinishFiles.
func WriteFiles(req api.HookRequest, reply api.HookReply) (later bool, err error) {
	h, r, err := resolverOf(req, reply)
	if err == nil && r.Server.IsValid() {
		later, err = writeResolvConf(h, r)
	}
	path, hosts := hostsOf(h, reply)
	if err != nil || path == "" {
		return later, err
	}
	if info, err := os.Stat(path); err == nil && info.Size() == 0 {
		return true, nil
	}
	return later, WriteHosts(path, hosts)
}

func writeResolvConf(h runtime.Hook, r runtime.Resolver) (later bool, err error) {
	path := h.Container.ResolvPath
	if path == "" {
		return false, writeInRoot(h.Root, "etc/"+resolvConf, r)
	}
	was, err := os.ReadFile(path)
	if err != nil {
		return false, err
	}
	if old, _ := textfile.Decode(was); strings.TrimSpace(old) != "" {
		return false, textfile.Overwrite(path, string(was), r.Merge(old))
	}
	// By default the engine gives a container the host's search domains.
	host, _ := os.ReadFile("/etc/" + resolvConf)
	search, _ := textfile.Decode(host)
	mounts, err := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", h.Container.PID))
	if err != nil {
		return false, err
	}
	return true, keepMounted(string(mounts), path, r.Merge(search))
}

// keepMounted writes text to the file that the container has mounted and renames it, so that the engine writes to a new file at path. If
// mounts (proc_pid_mountinfo(5)) does not list the file yet, all work is left to FinishFiles.
func keepMounted(mounts, path, text string) error {
	own := filepath.Join(filepath.Dir(path), ownResolvConf)
	if err := os.Remove(own); err != nil && !errors.Is(err, fs.ErrNotExist) { // left by an earlier start
		return err
	}
	if !mountedThere(mounts, path) {
		return nil
	}
	next := path + ".weave"
	if err := makeLike(next, path); err != nil {
		return err
	}
	if err := errors.Join(os.Rename(path, own), os.Rename(next, path)); err != nil {
		return err
	}
	return textfile.Overwrite(own, "", text)
}

// mountedThere reports whether path is mounted as the container's resolv.conf.
func mountedThere(mounts, path string) bool {
	dir := filepath.Dir(path)
	end := filepath.Join(filepath.Base(filepath.Dir(dir)), filepath.Base(dir), resolvConf) // mountinfo shows the path from the root of its file system
	for line := range strings.Lines(mounts) {
		f := strings.Fields(line)
		if len(f) > 4 && strings.HasSuffix(f[3], "/"+end) && strings.HasSuffix(f[4], "/etc/"+resolvConf) {
			return true
		}
	}
	return false
}

// makeLike creates an empty file with the owner and SELinux label of like, so that the container can read it.
func makeLike(path, like string) error {
	if err := os.WriteFile(path, nil, 0o644); err != nil {
		return err
	}
	info, err := os.Stat(like)
	if err != nil {
		return err
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		if err := os.Lchown(path, int(st.Uid), int(st.Gid)); err != nil {
			return err
		}
	}
	const label = "security.selinux" // xattr(7); absent without SELinux
	value := make([]byte, 4096)
	if n, err := unix.Getxattr(like, label, value); err == nil {
		return os.NewSyscallError("setxattr", unix.Setxattr(path, label, value[:n], 0))
	}
	return nil
}

// resolverOf returns the settings for a container's resolv.conf. An invalid Server means that the file stays unchanged.
func resolverOf(req api.HookRequest, reply api.HookReply) (runtime.Hook, runtime.Resolver, error) {
	r := runtime.Resolver{Domain: reply.Domain}
	h, err := Parse(req)
	if err == nil && reply.NameServer != "" {
		r.Server, err = netip.ParseAddr(reply.NameServer)
	}
	return h, r, err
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
			err = WriteHosts(path, hosts)
		}
		resume()
	}
	if err != nil || engines == "" || !r.Server.IsValid() {
		return err
	}
	was, err := awaitWritten(ctx, engines, watching)
	if err != nil {
		return err
	}
	old, _ := textfile.Decode(was)
	own := filepath.Join(filepath.Dir(engines), ownResolvConf)
	before, err := os.ReadFile(own)
	switch {
	case err == nil:
		err = textfile.Overwrite(own, string(before), r.Merge(old))
	case errors.Is(err, fs.ErrNotExist):
		err = nil
	}
	return errors.Join(err, textfile.Overwrite(engines, string(was), r.Merge(old))) // for the other containers of a pod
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

// writeInRoot writes a file in the container's root. It is used for a container without another network, for which the engine provides no
// resolv.conf. Symbolic links in the image cannot lead outside dir.
func writeInRoot(dir, path string, r runtime.Resolver) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	was, err := root.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	old, _ := textfile.Decode(was)
	f, err := root.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(textfile.Rewrite(f, string(was), r.Merge(old)), f.Close())
}
