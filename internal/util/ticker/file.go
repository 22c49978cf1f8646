package ticker

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// File identifies the file at a path. The zero File means that there is none.
type File struct {
	major, minor uint32
	inode        uint64
	Mode         uint16 // as in stat(2)
}

// FileAt returns the file at path. It uses a raw system call that bypasses Go's scheduler. Use it only to poll paths in memory,
// such as those below /run, because a disk could block the thread.
func FileAt(path string) File {
	name, err := unix.BytePtrFromString(path)
	if err != nil {
		return File{}
	}
	var st unix.Statx_t
	at := unix.AT_FDCWD
	_, _, errno := unix.RawSyscall6(unix.SYS_STATX, uintptr(at), uintptr(unsafe.Pointer(name)), unix.AT_SYMLINK_NOFOLLOW, unix.STATX_INO|unix.STATX_TYPE|unix.STATX_MODE, uintptr(unsafe.Pointer(&st)), 0)
	switch errno {
	case 0:
		return File{st.Dev_major, st.Dev_minor, st.Ino, st.Mode}
	case unix.ENOSYS, unix.EPERM: // a kernel before 4.11, or a container runtime that does not know the call
		return oldFileAt(path)
	}
	return File{}
}

// oldFileAt is like FileAt but uses lstat(2), which every kernel has.
func oldFileAt(path string) File {
	var st unix.Stat_t
	if unix.Lstat(path, &st) != nil {
		return File{}
	}
	return File{unix.Major(uint64(st.Dev)), unix.Minor(uint64(st.Dev)), st.Ino, uint16(st.Mode)}
}
