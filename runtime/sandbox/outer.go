package sandbox

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// envLinks tells the inner process the descriptors of its connection and of the pipe for signals, and its new namespaces. The
// descriptors are not renumbered, because the program inherits all of the caller's.
const envLinks = "WEAVE_SANDBOX"

// A Child is the inner process, as the outer process sees it.
type Child struct {
	Pid  int
	Conn *os.File // a stream socket to the inner process, for the caller's use

	caught chan os.Signal
	relay  *os.File // carries one byte for each signal. The inner process sees it close when this process dies
}

// Start runs this executable with args in new namespaces, given as CLONE_NEW flags. Unless the caller is root with the necessary
// capabilities, it adds a user namespace. There the caller keeps its user and group IDs, or is root if root is set.
func Start(args []string, namespaces uintptr, root bool) (*Child, error) {
	return start(namespaces, func(env []string) (int, error) {
		return syscall.ForkExec(Executable(), commandLine(args), &syscall.ProcAttr{Env: env, Files: []uintptr{0, 1, 2}, Sys: attributes(namespaces, root)})
	})
}

// Join is like Start, but uses an existing user namespace that the caller owns. That may be the caller's own.
func Join(args []string, namespaces uintptr, user *os.File) (*Child, error) {
	return start(namespaces, func(env []string) (int, error) {
		if Within(user, "user") {
			return syscall.ForkExec(Executable(), commandLine(args), &syscall.ProcAttr{Env: env, Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Cloneflags: namespaces}})
		}
		return forkInto(user, namespaces, Executable(), commandLine(args), env)
	})
}

// Within reports whether this process is in the namespace ns. The kind is a name in /proc/self/ns.
func Within(ns *os.File, kind string) bool {
	own, errOwn := os.Stat("/proc/self/ns/" + kind)
	other, errOther := ns.Stat()
	return errOwn == nil && errOther == nil && os.SameFile(own, other)
}

func commandLine(args []string) []string { return append([]string{os.Args[0]}, args...) }

func start(namespaces uintptr, fork func(env []string) (pid int, err error)) (*Child, error) {
	var links [2][2]int // the connection and the pipe for signals; each has the outer end first
	for i := range links {
		pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
		if err != nil {
			return nil, os.NewSyscallError("socketpair", err)
		}
		defer unix.Close(pair[1])
		unix.CloseOnExec(pair[0])
		links[i] = pair
	}
	c := &Child{Conn: os.NewFile(uintptr(links[0][0]), "inner"), relay: os.NewFile(uintptr(links[1][0]), "signals"), caught: catchSignals()}
	var err error
	if c.Pid, err = fork(append(os.Environ(), fmt.Sprintf("%s=%d,%d,%d", envLinks, links[0][1], links[1][1], namespaces))); err != nil {
		signal.Stop(c.caught)
		c.Conn.Close()
		c.relay.Close()
		return nil, fmt.Errorf("start a process in the namespaces: %w", err)
	}
	return c, nil
}

// Wait relays signals until the inner process has ended, and returns its exit code.
func (c *Child) Wait() int {
	defer signal.Stop(c.caught)
	defer c.relay.Close()
	ended := make(chan int)
	go func() { ended <- waitFor(c.Pid) }()
	for {
		select {
		case sig := <-c.caught:
			_, _ = c.relay.Write([]byte{byte(sig.(syscall.Signal))}) // the inner process may have just ended
		case code := <-ended:
			reclaimTerminal()
			return code
		}
	}
}

// reclaimTerminal makes this process group the terminal's foreground again if that has no processes. An interactive shell in a PID namespace
// takes the foreground, but cannot name this group to give it back. A script that ran the shell would be stopped at its next read.
func reclaimTerminal() {
	tty, err := unix.Open("/dev/tty", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	defer unix.Close(tty)
	if group, err := unix.IoctlGetInt(tty, unix.TIOCGPGRP); err == nil && group > 0 && unix.Kill(-group, 0) == unix.ESRCH {
		signal.Ignore(unix.SIGTTOU)                                      // the kernel stops a background process that tries
		_ = unix.IoctlSetPointerInt(tty, unix.TIOCSPGRP, unix.Getpgrp()) // then the user's shell takes it back
	}
}

// waitFor waits until a child has ended, and returns its exit code.
func waitFor(pid int) int {
	for {
		var status unix.WaitStatus
		switch _, err := unix.Wait4(pid, &status, 0, nil); {
		case err == nil:
			return exitCode(status)
		case !errors.Is(err, unix.EINTR):
			return codeFailed
		}
	}
}

// exitCode returns the code that a shell would report.
func exitCode(status unix.WaitStatus) int {
	if status.Signaled() {
		return codeSignal + int(status.Signal())
	}
	return status.ExitStatus()
}

// catchSignals returns a channel with the signals that are meant for the program. SIGHUP stays ignored under nohup, also in the program.
// SIGINT does not in a script's background job, because main has caught it by now: such scripts end their jobs with kill -INT.
func catchSignals() chan os.Signal {
	caught := make(chan os.Signal, 16)
	for _, sig := range []os.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM, unix.SIGUSR1, unix.SIGUSR2, unix.SIGALRM} {
		if !signal.Ignored(sig) {
			signal.Notify(caught, sig)
		}
	}
	return caught
}

// attributes returns the attributes of a process in new namespaces. See Start.
func attributes(namespaces uintptr, root bool) *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Cloneflags: namespaces}
	if Privileged() {
		return attr
	}
	uid, gid := os.Geteuid(), os.Getegid()
	attr.Cloneflags |= unix.CLONE_NEWUSER
	attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: uid, HostID: uid, Size: 1}}
	attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: gid, HostID: gid, Size: 1}}
	if root {
		attr.UidMappings[0].ContainerID, attr.GidMappings[0].ContainerID = 0, 0
	}
	attr.AmbientCaps = allCapabilities()
	return attr
}

// Executable returns a path of the running program. It prefers the real one, so that process lists show the program's name.
func Executable() string {
	const self = "/proc/self/exe"
	path, err := os.Executable()
	named, errNamed := os.Stat(path)
	running, errRunning := os.Stat(self)
	if err != nil || errNamed != nil || errRunning != nil || !os.SameFile(named, running) {
		return self // the file has been replaced
	}
	return path
}
