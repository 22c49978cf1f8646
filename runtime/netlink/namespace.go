package netlink

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/proc"
	"weave.example/weave/internal/util/thread"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// namespace is an open network namespace, with the names of weave's interface in it.
type namespace struct {
	*netns.NS
	mtu   int    // the network's, for the MSS clamp; 0: no clamp
	inner string // the interface in the namespace
	port  string // its peer on the bridge
}

func openNamespace(path string) (*namespace, error) {
	ns, err := netns.Open(path)
	if err != nil {
		return nil, err
	}
	return &namespace{NS: ns, inner: runtime.Inner, port: runtime.HostVeth(ns.ID)}, nil
}

// Resolve finds the namespace that text names: a path, a name under /run/netns, or a PID. It returns ErrNoTarget if there is none. The
// caller needs only permission to open the namespace, but without permission to enter it the cookie stays 0.
func Resolve(text string) (runtime.Target, error) {
	t, err := runtime.ParseTarget(text)
	if err != nil {
		return t, err
	}
	t.ID, t.Cookie, err = netns.Identify(t.Path)
	if t.Kind == runtime.ByName && errors.Is(err, fs.ErrNotExist) {
		if id, cookie, otherErr := netns.Identify("/var" + t.Path); otherErr == nil {
			t.ID, t.Cookie, t.Path, err = id, cookie, "/var"+t.Path, nil
		}
	}
	if err != nil {
		return t, explain(t, err)
	}
	return t, nil
}

// explain adds advice for the operator to an error from opening a target.
func explain(t runtime.Target, err error) error {
	missing := errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH)
	switch {
	case missing && t.Kind == runtime.ByPID:
		return fmt.Errorf("%w: process %s does not exist", ErrNoTarget, t.Text)
	case missing && t.Kind == runtime.ByName:
		return fmt.Errorf("%w: no network namespace %q in /run/netns (see: ip netns list); a path or a pid will do as well",
			ErrNoTarget, t.Text)
	case missing:
		return fmt.Errorf("%w: %s does not exist", ErrNoTarget, t.Path)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("open the network namespace of %s: %w (the daemon needs the rights of the namespace's owner)", t.Text, err)
	case errors.Is(err, netns.ErrNotNamespace):
		return fmt.Errorf("%w: %w; give a file such as /proc/PID/ns/net or /run/netns/NAME", ErrNoTarget, err)
	}
	return fmt.Errorf("open the network namespace of %s: %w", t.Text, err)
}

// Deserted reports whether a namespace that was named by a process has no process left. It may still exist: a descriptor or a closing socket
// keeps it, with its interfaces. Only processes that the caller may inspect count.
func Deserted(t runtime.Target) bool {
	inhabits := func(dir proc.Dir) bool {
		id, err := netns.Stat(dir.Path("ns/net"))
		return err == nil && id == t.ID
	}
	named := proc.Dir("/proc/" + t.Text)
	if t.Kind != runtime.ByPID || inhabits(named) {
		return false
	}
	threads := named.Threads() // a process may outlive its first thread
	all := proc.All()
	return len(all) > 0 && !slices.ContainsFunc(append(threads, all...), inhabits)
}

// AfterExit calls f on its own goroutine when the process that names a target has exited, unless cancel is called first. It does nothing
// for other targets, or before Linux 5.10.
func AfterExit(t runtime.Target, f func()) (cancel func()) {
	pid, _ := strconv.Atoi(t.Text)
	fd, err := unix.PidfdOpen(pid, unix.PIDFD_NONBLOCK)
	if err != nil {
		return func() {}
	}
	process := os.NewFile(uintptr(fd), "pidfd")
	exited := func(fd uintptr) bool {
		n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		return n > 0
	}
	go func() {
		if raw, err := process.SyscallConn(); err == nil && raw.Read(exited) == nil {
			f()
		}
	}()
	return func() { _ = process.Close() }
}

// Unnamed reports whether a target's path no longer leads to its namespace.
func Unnamed(t runtime.Target) bool {
	id, err := netns.Stat(t.Path)
	return errors.Is(err, fs.ErrNotExist) || err == nil && id != t.ID
}

// enter opens a target's namespace. It returns ErrNoTarget if the path now leads to another namespace than was resolved.
func (h *Host) enter(t runtime.Target) (*namespace, error) {
	s, err := openNamespace(t.Path)
	if err != nil {
		return nil, explain(t, err)
	}
	if other, known := t.Reused(runtime.Target{Cookie: s.Cookie}); !t.ID.IsZero() && s.ID != t.ID || other && known {
		s.Close()
		return nil, fmt.Errorf("%w: %s now is another network namespace", ErrNoTarget, t)
	}
	s.mtu = h.MTU()
	if t.Link != "" {
		s.inner, s.port = t.Link, t.Port
	}
	return s, nil
}

// WithinTarget calls f on a thread in a target's network namespace, so that the sockets that f creates belong there.
func (h *Host) WithinTarget(t runtime.Target, f func() error) error {
	s, err := h.enter(t)
	if err != nil {
		return err
	}
	defer s.Close()
	return s.Do(f)
}

// Hostname returns the host name of a process, with its domain name appended if it has one. It returns "" if the target is not a process, or
// if its UTS namespace is the daemon's or cannot be entered.
func Hostname(target string) (string, error) {
	t, err := runtime.ParseTarget(target)
	if err != nil || t.Kind != runtime.ByPID {
		return "", err
	}
	theirs, err := os.Open("/proc/" + t.Text + "/ns/uts")
	if err != nil {
		return "", fmt.Errorf("host name of %s: %w", target, err)
	}
	defer theirs.Close()
	ours, err := netns.Stat("/proc/self/ns/uts")
	if err != nil {
		return "", fmt.Errorf("host name of %s: %w", target, err)
	}
	if id, err := netns.Stat(theirs.Name()); err == nil && id == ours {
		return "", nil
	}
	var u unix.Utsname
	if thread.Run(func() error { return cmp.Or(thread.Enter(theirs, unix.CLONE_NEWUTS), unix.Uname(&u)) }) != nil {
		return "", nil
	}
	name, domain := unix.ByteSliceToString(u.Nodename[:]), unix.ByteSliceToString(u.Domainname[:])
	if domain != "" && domain != "(none)" {
		name += "." + domain
	}
	return name, nil
}
