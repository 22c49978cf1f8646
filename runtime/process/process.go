package process

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/proc"
	"weave.example/weave/runtime"
)

// Cgroups is the usual mount point of the cgroup file systems.
const Cgroups = "/sys/fs/cgroup"

// Process is the directory of a process in /proc, or "" for none.
type Process string

// Main returns the process that stands for the programs in a network namespace. Engines' helpers and users' shells enter the
// namespace too, so it prefers the first process of a container. A pod's sandbox may lack the files of the other containers.
func Main(t runtime.Target) (main Process) {
	var best []int
	for _, dir := range proc.All() {
		p := Process(dir)
		pid := dir.PID()
		if pid == os.Getpid() || !p.In(t) {
			continue
		}
		_, noHosts := os.Lstat(p.Root() + "/etc/hosts")
		rank := []int{3: pid}
		for i, fault := range []bool{!p.First(), noHosts != nil, t.Path != string(p)+"/ns/net"} {
			if fault {
				rank[i] = 1
			}
		}
		if best == nil || slices.Compare(rank, best) < 0 {
			main, best = p, rank
		}
	}
	return main
}

// In reports whether the process runs in a network namespace.
func (p Process) In(t runtime.Target) bool {
	var ns unix.Stat_t
	return p != "" && unix.Stat(string(p)+"/ns/net", &ns) == nil && runtime.Identity{Dev: ns.Dev, Inode: ns.Ino} == t.ID
}

// Root returns the path of the process's root directory.
func (p Process) Root() string { return string(p) + "/root" }

// First reports whether the process is the first of its PID namespace.
func (p Process) First() bool {
	_, rest, _ := strings.Cut(textOf(string(p), "status"), "\nNSpid:")
	ids, _, _ := strings.Cut(rest, "\n")
	return strings.HasSuffix(ids, "\t1")
}

// Frozen reports whether the process is in a frozen cgroup, of either version. Engines pause containers in that way.
func (p Process) Frozen(cgroups string) bool {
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

// ReadInRoot reads at most limit bytes of a file that a container controls. Symbolic links cannot lead out of root. Anything but a
// regular file reads as empty, and is not opened.
func ReadInRoot(root, name string, limit int64) (string, os.FileInfo, error) {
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
	text, err := io.ReadAll(io.LimitReader(f, min(info.Size(), limit)))
	return string(text), info, err
}
