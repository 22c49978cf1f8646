package sandbox

import (
	"errors"
	"os"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// forked holds all that the child of forkInto needs, since it cannot allocate.
type forked struct {
	user, report uintptr // descriptors: the user namespace, and a pipe for outcomes
	namespaces   uintptr
	path         *byte
	args, env    []*byte
	all          capabilities
	count        uintptr // of the capabilities in all
	mask         unix.Sigset_t
	outcome
}

// An outcome is what a child reports before it exits: a failure, or the PID of the process that goes on in its place.
type outcome struct {
	sibling uintptr
	errno   syscall.Errno
}

// forkInto executes a program in a user namespace, with all capabilities there, and in new namespaces that belong to it.
//
// Package syscall cannot call setns(2) between fork and exec. nsenter(1) can, but before util-linux 2.39 it cannot pass capabilities on to
// a program whose user is not root.
func forkInto(user *os.File, namespaces uintptr, path string, args, env []string) (int, error) {
	failure, report, err := os.Pipe()
	if err != nil {
		return 0, err
	}
	defer failure.Close()
	defer report.Close()
	f := &forked{user: user.Fd(), report: report.Fd(), namespaces: namespaces, all: capabilities{header: unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}}}
	var errs [3]error
	f.path, errs[0] = syscall.BytePtrFromString(path)
	f.args, errs[1] = syscall.SlicePtrFromStrings(args)
	f.env, errs[2] = syscall.SlicePtrFromStrings(env)
	if err := errors.Join(errs[:]...); err != nil {
		return 0, err
	}
	for _, c := range allCapabilities() {
		set := &f.all.data[c/32]
		set.Permitted |= 1 << (c % 32)
		set.Effective, set.Inheritable = set.Permitted, set.Permitted
		f.count++
	}

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	blocked := unix.Sigset_t{}
	blocked.Val[0] = ^blocked.Val[0]
	if err := unix.PthreadSigmask(unix.SIG_SETMASK, &blocked, &f.mask); err != nil { // Go's handlers must not run in the child
		return 0, err
	}
	syscall.ForkLock.Lock()
	pid, errno := f.fork()
	syscall.ForkLock.Unlock()
	_ = unix.PthreadSigmask(unix.SIG_SETMASK, &f.mask, nil) // the same call has just succeeded
	runtime.KeepAlive(user)
	if errno != 0 {
		return 0, os.NewSyscallError("fork", errno)
	}

	report.Close()
	for {
		if n, _ := failure.Read(unsafe.Slice((*byte)(unsafe.Pointer(&f.outcome)), unsafe.Sizeof(f.outcome))); n == 0 {
			break
		}
		if f.errno != 0 {
			errno = f.errno
		} else {
			waitFor(int(pid))
			pid = f.sibling
		}
	}
	if errno != 0 {
		waitFor(int(pid))
		return 0, errno
	}
	return int(pid), nil
}

// fork returns only in the parent. The child has no Go runtime: it must not allocate, grow its stack or store a pointer.
//
//go:nosplit
//go:norace
//go:nocheckptr
func (f *forked) fork() (pid uintptr, errno syscall.Errno) {
	const sigsetSize = 8
	if pid, _, errno = syscall.RawSyscall6(unix.SYS_CLONE, uintptr(unix.SIGCHLD), 0, 0, 0, 0, 0); pid != 0 || errno != 0 {
		return pid, errno
	}
	_, _, f.errno = syscall.RawSyscall6(unix.SYS_SETNS, f.user, unix.CLONE_NEWUSER, 0, 0, 0, 0)
	if f.errno == 0 {
		_, _, f.errno = syscall.RawSyscall6(unix.SYS_CAPSET, uintptr(unsafe.Pointer(&f.all.header)), uintptr(unsafe.Pointer(&f.all.data)), 0, 0, 0, 0)
	}
	for c := uintptr(0); c < f.count && f.errno == 0; c++ {
		_, _, f.errno = syscall.RawSyscall6(unix.SYS_PRCTL, unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_RAISE, c, 0, 0, 0)
	}
	if f.errno == 0 && f.namespaces != 0 { // only a new process can be the first of a PID namespace
		f.sibling, _, f.errno = syscall.RawSyscall6(unix.SYS_CLONE, f.namespaces|unix.CLONE_PARENT|uintptr(unix.SIGCHLD), 0, 0, 0, 0, 0)
	}
	if f.errno == 0 && f.sibling == 0 {
		_, _, _ = syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&f.mask)), 0, sigsetSize, 0, 0)
		_, _, f.errno = syscall.RawSyscall6(unix.SYS_EXECVE,
			uintptr(unsafe.Pointer(f.path)), uintptr(unsafe.Pointer(unsafe.SliceData(f.args))), uintptr(unsafe.Pointer(unsafe.SliceData(f.env))), 0, 0, 0)
	}
	_, _, _ = syscall.RawSyscall6(unix.SYS_WRITE, f.report, uintptr(unsafe.Pointer(&f.outcome)), unsafe.Sizeof(f.outcome), 0, 0, 0)
	for {
		_, _, _ = syscall.RawSyscall6(unix.SYS_EXIT_GROUP, codeFailed, 0, 0, 0, 0, 0)
	}
}
