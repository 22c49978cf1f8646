package swarm

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/thread"
	"weave.example/weave/runtime/plugin"
)

const (
	// Socket is the path in the plugin's container at which dockerd connects.
	Socket = "/run/docker/plugins/weave.sock"
	// envListener passes the listener's file descriptor to the re-executed process.
	envListener = "WEAVE_PLUGIN_FD"
)

// Listener returns the socket inherited from EnterHost, or nil if the process is still in the plugin's container.
func Listener() (net.Listener, error) {
	text := os.Getenv(envListener)
	if text == "" {
		return nil, nil
	}
	fd, err := strconv.Atoi(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", envListener, err)
	}
	_ = os.Unsetenv(envListener) // the daemon must not inherit it
	f := os.NewFile(uintptr(fd), "plugin")
	defer f.Close()
	return net.FileListener(f)
}

// EnterHost re-executes this program with the same arguments in the host's mount namespace. It must be called on the main thread, the only
// one that can change its namespace here.
//
// It returns only on failure, and then returns the socket too. The caller must keep serving: a plugin that exits cannot report the error,
// and makes dockerd 20.10 panic at its start.
func EnterHost() (net.Listener, error) {
	l, err := plugin.Listen(Socket)
	if err != nil {
		return nil, err
	}
	return l, enterHost(l.(filer))
}

// A filer is a listener whose descriptor can be copied.
type filer interface{ File() (*os.File, error) }

func enterHost(l filer) error {
	for _, ns := range []struct{ name, remedy string }{{"pid", `"pidhost": true`}, {"net", `"network": {"type": "host"}`}} {
		same, err := sharedWithInit(ns.name)
		if err != nil {
			return fmt.Errorf("the plugin cannot see the host: %w", err)
		}
		if !same {
			return fmt.Errorf("the plugin is not in the host's %s namespace: its config.json has to say %s", ns.name, ns.remedy)
		}
	}
	listener, err := l.File() // F_DUPFD below clears close-on-exec
	if err != nil {
		return err
	}
	fd, err := unix.FcntlInt(listener.Fd(), unix.F_DUPFD, 3)
	if err != nil {
		return os.NewSyscallError("fcntl", err)
	}
	self, err := os.Open("/proc/self/exe")
	if err != nil {
		return err
	}
	host, err := os.Open("/proc/1/ns/mnt")
	if err != nil {
		return err
	}
	if err := thread.Enter(host, unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("enter the host's mount namespace: %w", err)
	}
	env := append(os.Environ(), envListener+"="+strconv.Itoa(fd))
	return os.NewSyscallError("exec", unix.Exec("/proc/self/fd/"+strconv.Itoa(int(self.Fd())), os.Args, env))
}

// sharedWithInit reports whether this process shares a namespace with the host's init. In a private PID namespace this process is pid 1
// itself.
func sharedWithInit(kind string) (bool, error) {
	if kind == "pid" && os.Getpid() == 1 {
		return false, nil
	}
	ours, err := os.Readlink("/proc/self/ns/" + kind)
	if err != nil {
		return false, err
	}
	theirs, err := os.Readlink("/proc/1/ns/" + kind)
	if errors.Is(err, os.ErrPermission) {
		err = fmt.Errorf("%w: its config.json has to give it the capability CAP_SYS_PTRACE", err)
	}
	return ours == theirs, err
}
