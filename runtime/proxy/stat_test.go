package proxy

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/internal/util/proc"
)

// refuseOpenat2 makes openat2 fail on the calling goroutine's thread, which ends with the goroutine.
func refuseOpenat2(t *testing.T, errno unix.Errno) {
	t.Helper()
	runtime.LockOSThread()
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the call
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_OPENAT2, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(errno)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if _, _, e := unix.RawSyscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program))); e != 0 {
		skip.Because(t, "seccomp filters are missing:", e)
	}
}

// A missing command is noticed on kernels without openat2, and under seccomp filters that refuse it.
func TestMissingWithoutOpenat2(t *testing.T) {
	p := processOf(sleeper(t, shimPath, "nosuch"))
	for _, errno := range []unix.Errno{unix.ENOSYS, unix.EPERM} {
		t.Run(unix.ErrnoName(errno), func(t *testing.T) {
			refuseOpenat2(t, errno)
			if got, want := p.missing(), `exec: "nosuch": executable file not found in $PATH`; got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

// Paths resolve as they do for a process in the container.
func TestStatStaysInRoot(t *testing.T) {
	dir := t.TempDir()
	root := filepath.Join(dir, "root")
	err := errors.Join(
		os.MkdirAll(root+"/usr/bin", 0o755), os.WriteFile(root+"/usr/bin/box", nil, 0o700), os.WriteFile(dir+"/outside", nil, 0o700),
		os.Symlink("usr/bin", root+"/bin"), os.Symlink("/bin/box", root+"/usr/bin/absolute"), os.Symlink("../../../../bin/box", root+"/usr/bin/up"),
		os.Symlink("../outside", root+"/parent"), os.Symlink(dir+"/outside", root+"/host"), os.Symlink("loop", root+"/loop"),
	)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]struct {
		kind uint32
		err  error
	}{
		"/": {kind: unix.S_IFDIR}, "/bin": {kind: unix.S_IFDIR}, "/bin/..": {kind: unix.S_IFDIR},
		"/bin/box": {kind: unix.S_IFREG}, "//bin/./absolute": {kind: unix.S_IFREG}, "/bin/up": {kind: unix.S_IFREG}, "/bin/../bin/box": {kind: unix.S_IFREG},
		"/bin/../usr": {err: unix.ENOENT}, "/../outside": {err: unix.ENOENT}, "/parent": {err: unix.ENOENT}, "/host": {err: unix.ENOENT},
		"/bin/box/": {err: unix.ENOTDIR}, "/bin/box/..": {err: unix.ENOTDIR}, "/loop": {err: unix.ELOOP},
	} {
		if mode, err := (process{proc.Dir(dir)}).stat(name); mode&unix.S_IFMT != want.kind || !errors.Is(err, want.err) {
			t.Errorf("%s: mode %o, %v; want type %o, %v", name, mode, err, want.kind, want.err)
		}
	}
	if _, err := processOf(os.Getpid()).stat("/proc/self/exe"); !errors.Is(err, errProc) {
		t.Errorf("/proc/self/exe: %v; want %v", err, errProc)
	}
}
