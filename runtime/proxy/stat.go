package proxy

import (
	"errors"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// maxLinks is the number of symbolic links that the kernel follows in one path (path_resolution(7)).
const maxLinks = 40

var (
	errNoRoot = errors.New("cannot open the container's root")
	errProc   = errors.New("links in /proc depend on the process that reads them")
)

// stat returns the mode of a file in the container. Symbolic links are resolved within the container's root.
//
// It walks the path itself, because openat2 is missing before Linux 5.6 and under many seccomp filters.
func (p process) stat(name string) (mode uint32, err error) {
	root, err := unix.Open(p.Path("root"), unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, errNoRoot
	}
	path := []int{root} // the files from the root to the current one; ".." returns to the one before
	leave := func(keep int) {
		for _, fd := range path[keep:] {
			_ = unix.Close(fd)
		}
		path = path[:keep]
	}
	defer leave(0)
	mode = unix.S_IFDIR
	for rest, links := strings.Split(name, "/"), 0; len(rest) > 0; {
		part := rest[0]
		rest = rest[1:]
		switch {
		case mode&unix.S_IFMT != unix.S_IFDIR:
			return 0, unix.ENOTDIR
		case part == "" || part == ".":
			continue
		case part == "..":
			leave(max(1, len(path)-1))
			continue
		}
		fd, err := unix.Openat(path[len(path)-1], part, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if err != nil {
			return 0, err
		}
		path = append(path, fd)
		var st unix.Stat_t
		if err := unix.Fstat(fd, &st); err != nil {
			return 0, err
		}
		if st.Mode&unix.S_IFMT != unix.S_IFLNK {
			mode = st.Mode
			continue
		}
		if links++; links > maxLinks {
			return 0, unix.ELOOP
		}
		target, err := readLink(fd)
		if err != nil {
			return 0, err
		}
		if rest = append(strings.Split(target, "/"), rest...); filepath.IsAbs(target) {
			leave(1)
		} else {
			leave(len(path) - 1)
		}
	}
	return mode, nil
}

// readLink returns the target of an open symbolic link. It returns errProc for a link in a proc file system.
func readLink(fd int) (string, error) {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(fd, &fs); err == nil && fs.Type == unix.PROC_SUPER_MAGIC {
		return "", errProc
	}
	var target [unix.PathMax]byte
	n, err := unix.Readlinkat(fd, "", target[:])
	if err != nil {
		return "", err
	}
	return string(target[:n]), nil
}
