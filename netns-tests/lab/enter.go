package lab

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	goruntime "runtime"
	"strings"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// The program runs as up to three processes. An environment variable tells each one its stage:
//
//	outer ── clone(mount, net, pid, uts [, user]) ──► init ── fork ──► run
//	  waits, returns the exit code         mounts, reaps     the caller's own code
const (
	stageVar       = "WEAVE_LAB_STAGE"
	stageInit      = "init"
	stageRun       = "run"
	stageWireGuard = "wireguard" // a child of the run stage; see StartTunnel
	unavailableVar = "WEAVE_LAB_UNAVAILABLE"
)

// exitNoProc is the exit code of the init stage if it may not mount a fresh /proc, as in many containers. A PID namespace cannot be used
// then.
const exitNoProc = 97

// Main calls run inside new namespaces and returns its exit code. Call it first in main or TestMain, before anything else starts. If
// namespaces are unavailable, Main still calls run, and Available returns the reason.
func Main(run func() int) int {
	switch os.Getenv(stageVar) {
	case stageRun:
		detectIPv6()
		return run()
	case stageInit:
		return initStage()
	case stageWireGuard:
		return wireGuardStage()
	}
	_ = os.Setenv("PATH", os.Getenv("PATH")+":/usr/sbin:/sbin") // users' PATH may lack nft, which they can use in the lab
	cleanup, err := ensureBinary()
	defer cleanup()
	if err != nil {
		_ = os.Setenv(binaryErrVar, err.Error())
	}
	code, err := enter()
	if err == nil {
		return code
	}
	_ = os.Setenv(unavailableVar, err.Error())
	return run()
}

// detectIPv6 makes package net detect IPv6 now. It does so once, by binding ::1 in the namespace of its first listener. If the loopback
// interface is down there, all later listeners on a wildcard address would serve IPv4 only.
func detectIPv6() {
	_ = onOwnThread(func() error { // after a failure the first test decides, as without this function
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		if err := netlink.LinkSetUp(&netlink.Device{Name: "lo"}); err != nil {
			return err
		}
		l, err := net.Listen("tcp", ":0")
		if err != nil {
			return err
		}
		return l.Close()
	})
}

// Available returns nil inside the lab's namespaces. Otherwise its error says why they are unavailable and how to fix that.
func Available() error {
	if os.Getenv(stageVar) == stageRun {
		return nil
	}
	if why := os.Getenv(unavailableVar); why != "" {
		return errors.New(why)
	}
	return errors.New("not inside the lab: the program must be started by lab.Main")
}

// enter tries sets of clone flags until one works, the least demanding last. It returns the exit code of the init stage.
func enter() (int, error) {
	const flags = unix.CLONE_NEWNS | unix.CLONE_NEWNET | unix.CLONE_NEWUTS
	ways := []uintptr{flags | unix.CLONE_NEWUSER | unix.CLONE_NEWPID, flags | unix.CLONE_NEWUSER}
	if os.Geteuid() == 0 {
		ways = append([]uintptr{flags | unix.CLONE_NEWPID, flags}, ways...)
	}
	var err error
	for _, way := range ways {
		var code int
		if code, err = spawn(way); err == nil && code != exitNoProc {
			return code, nil
		}
	}
	return 0, fmt.Errorf("no private namespaces here (%w); as a user: sysctl -w user.max_user_namespaces=10000 "+
		"and, where it exists, kernel.unprivileged_userns_clone=1 or kernel.apparmor_restrict_unprivileged_userns=0", err)
}

// spawn runs the init stage in new namespaces and waits for it.
func spawn(flags uintptr) (int, error) {
	// The parent-death signal is tied to the thread that forks.
	goruntime.LockOSThread()
	defer goruntime.UnlockOSThread()
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Args[0] = os.Args[0]
	cmd.Env = append(os.Environ(), stageVar+"="+stageInit)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: flags, Pdeathsig: syscall.SIGKILL}
	if flags&unix.CLONE_NEWUSER != 0 {
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	err := cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return max(exit.ExitCode(), 1), nil
	}
	return 0, err
}

// initStage prepares the mounts and starts the run stage. It reaps orphaned daemons until that stage exits.
func initStage() int {
	if err := mounts(); err != nil {
		fmt.Fprintln(os.Stderr, "lab:", err)
		return exitNoProc
	}
	if os.Getpid() != 1 {
		_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
	}
	pid, err := syscall.ForkExec("/proc/self/exe", os.Args, &syscall.ProcAttr{
		Env:   append(withoutStage(os.Environ()), stageVar+"="+stageRun),
		Files: []uintptr{0, 1, 2},
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, "lab: start:", err)
		return 1
	}
	code := reapUntil(pid)
	if os.Getpid() != 1 {
		killChildren()
	}
	return code
}

// mounts mounts a /proc for the lab's PID namespace and an empty /run. The rest of the machine sees neither.
func mounts() error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	if os.Getpid() == 1 {
		if err := unix.Mount("proc", "/proc", "proc", 0, ""); err != nil {
			return fmt.Errorf("mount /proc: %w", err)
		}
	}
	if err := unix.Mount("tmpfs", "/run", "tmpfs", 0, "mode=755"); err != nil {
		return fmt.Errorf("mount /run: %w", err)
	}
	return os.MkdirAll(netnsDir, 0o755)
}

// reapUntil reaps children until pid exits, and returns its exit code.
func reapUntil(pid int) int {
	for {
		var status unix.WaitStatus
		got, err := unix.Wait4(-1, &status, 0, nil)
		switch {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return 1
		case got == pid && status.Exited():
			return status.ExitStatus()
		case got == pid && status.Signaled():
			return 128 + int(status.Signal())
		}
	}
}

// killChildren kills the orphans that this process adopted as a subreaper. In a PID namespace the kernel does that instead.
func killChildren() {
	for {
		for _, pid := range childrenOf(os.Getpid()) {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
		if _, err := unix.Wait4(-1, nil, 0, nil); err != nil && !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

func withoutStage(env []string) []string {
	var out []string
	for _, e := range env {
		if !strings.HasPrefix(e, stageVar+"=") {
			out = append(out, e)
		}
	}
	return out
}
