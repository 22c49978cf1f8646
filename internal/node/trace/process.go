package trace

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
)

const (
	cgroupRoot = "/sys/fs/cgroup"
	maxFile    = 16 << 20 // bytes that are read of a container's file
)

// process is the directory of a process in /proc, or "" for none.
type process string

// mainProcess returns the process that stands for the programs in a network namespace. Engines' helpers and users' shells enter the
// namespace too, so it prefers the first process of a container. A pod's sandbox may lack the files of the other containers.
func mainProcess(t runtime.Target) (main process) {
	entries, _ := os.ReadDir("/proc") // without it there is no process
	var best []bool
	var oldest int
	for _, entry := range entries {
		p := process("/proc/" + entry.Name())
		pid, err := strconv.Atoi(entry.Name())
		var ns unix.Stat_t
		if err != nil || pid == os.Getpid() || unix.Stat(string(p)+"/ns/net", &ns) != nil || (runtime.Identity{Dev: ns.Dev, Inode: ns.Ino}) != t.ID {
			continue
		}
		_, noHosts := os.Lstat(p.root() + "/etc/hosts")
		faults := []bool{!p.first(), noHosts != nil, t.Path != string(p)+"/ns/net"}
		if best == nil || fewer(faults, best) || slices.Equal(faults, best) && pid < oldest {
			main, best, oldest = p, faults, pid
		}
	}
	return main
}

func (p process) root() string { return string(p) + "/root" }

// first reports whether the process is the first of its PID namespace.
func (p process) first() bool {
	_, rest, _ := strings.Cut(textOf(string(p), "status"), "\nNSpid:")
	ids, _, _ := strings.Cut(rest, "\n")
	return strings.HasSuffix(ids, "\t1")
}

// frozen reports whether the process is in a frozen cgroup, of either version. Engines pause containers in that way.
func (p process) frozen(cgroups string) bool {
	if p == "" {
		return false
	}
	for line := range strings.Lines(textOf(string(p), "cgroup")) {
		_, line, _ = strings.Cut(strings.TrimSpace(line), ":")
		switch controller, path, _ := strings.Cut(line, ":"); {
		case controller == "" && strings.Contains(textOf(cgroups, path, "cgroup.events"), "frozen 1"),
			controller == "freezer" && textOf(cgroups, controller, path, "freezer.state") == "FROZEN\n":
			return true
		}
	}
	return false
}

// textOf returns the contents of one of the kernel's files, or "".
func textOf(path ...string) string {
	text, _ := os.ReadFile(filepath.Join(path...))
	return string(text)
}

// readInRoot reads a file that a container controls. Symbolic links cannot lead out of root. Anything but a regular file reads as empty,
// and is not opened.
func readInRoot(root, name string) (string, os.FileInfo, error) {
	dir, err := unix.Open(root, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return "", nil, fmt.Errorf("open the container's files: %v", err) // not wrapped, since the file itself may exist
	}
	defer unix.Close(dir)
	fd, err := unix.Openat2(dir, name, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS})
	if err != nil {
		return "", nil, fmt.Errorf("open %s: %w", name, err)
	}
	defer unix.Close(fd)
	path := fmt.Sprint("/proc/self/fd/", fd)
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 { // files in /proc have no size, and may block
		return "", info, err
	}
	f, err := os.Open(path)
	if err != nil {
		return "", nil, fmt.Errorf("read %s: %w", name, err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, min(info.Size(), maxFile)))
	return string(text), info, err
}
