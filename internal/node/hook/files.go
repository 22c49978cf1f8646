package hook

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"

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
	// mountinfo shows the path from the root of its file system.
	end := filepath.Join(filepath.Base(filepath.Dir(dir)), filepath.Base(dir), resolvConf)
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

// WriteHosts merges h into a container's /etc/hosts. It keeps the file's inode, which the container has mounted.
func WriteHosts(path string, h runtime.Hosts) error {
	was, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	old, _ := textfile.Decode(was) // a comment in an unknown encoding must not prevent the update
	text, err := h.Merge(old)
	if err != nil || text == string(was) {
		return err
	}
	return textfile.Overwrite(path, string(was), text)
}

// hostsOf returns the path of a container's /etc/hosts and the entries for it. The path is "" if there are none, or if the user mounted the
// file.
func hostsOf(h runtime.Hook, reply api.HookReply) (path string, _ runtime.Hosts) {
	c := h.Container
	if len(reply.Addresses) > 0 && c.Hostname != "" && strings.HasSuffix(c.HostsPath, "/userdata/hosts") {
		path = c.HostsPath
	}
	return path, runtime.Hosts{Hostname: c.Hostname, Addresses: reply.Addresses}
}
