package proxy

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// process is the /proc directory of a container's main process. Failing to read it is never an error: the shim then reports a bad command
// itself, later.
type process string

func processOf(pid int) process { return process(fmt.Sprintf("/proc/%d", pid)) }

// An engine reports a container as started while its process is still "runc init". These times govern the wait for the exec.
const execTimeout, execPoll = 100 * time.Millisecond, time.Millisecond

// words returns the NUL-terminated strings of one of the process's files.
func (p process) words(file string) []string {
	text, err := os.ReadFile(filepath.Join(string(p), file))
	if err != nil || len(text) == 0 {
		return nil
	}
	return strings.Split(string(bytes.TrimSuffix(text, []byte{0})), "\x00")
}

// waiting returns the command that the shim is waiting to run, or nil if that already runs. Under an init (--init), the shim is the only
// child.
func (p process) waiting() (command []string, known bool) {
	all := p.words("cmdline")
	for began := time.Now(); len(all) == 2 && all[1] == "init" && time.Since(began) < execTimeout; all = p.words("cmdline") {
		time.Sleep(execPoll)
	}
	for i, w := range all {
		if w != shimPath {
			continue
		}
		if i == 0 {
			return all[1:], true
		}
		children, err := os.ReadFile(filepath.Join(string(p), "task", filepath.Base(string(p)), "children"))
		if ids := strings.Fields(string(children)); err == nil && len(ids) == 1 {
			return process("/proc/" + ids[0]).waiting()
		}
		return nil, false
	}
	return nil, len(all) > 0
}

// ended reports whether the process has exited.
func (p process) ended() bool { return len(p.words("cmdline")) == 0 }

// missing returns why the command of a waiting container cannot run, or "".
func (p process) missing() string {
	command, _ := p.waiting()
	return missing(command, p.words("environ"), p.stat)
}

// missing returns Docker's error text for a command that cannot run. It returns "" if the command can run, or if that is unknown.
func missing(command, environ []string, stat func(string) (mode uint32, err error)) string {
	if len(command) == 0 {
		return ""
	}
	name := command[0]
	switch {
	case filepath.IsAbs(name):
		mode, err := stat(name)
		switch {
		case absent(err):
			return fmt.Sprintf("exec: %q: stat %s: %v", name, name, err)
		case err == nil && mode&unix.S_IFMT == unix.S_IFDIR:
			return fmt.Sprintf("exec: %q: is a directory: permission denied", name)
		case err == nil && mode&0o111 == 0:
			return fmt.Sprintf("exec: %q: permission denied", name)
		}
		return ""
	case strings.Contains(name, "/"):
		return ""
	}
	for _, v := range environ {
		list, ok := strings.CutPrefix(v, "PATH=")
		if !ok {
			continue
		}
		for dir := range strings.SplitSeq(list, ":") {
			if !filepath.IsAbs(dir) {
				return ""
			}
			mode, err := stat(filepath.Join(dir, name))
			if !absent(err) && (err != nil || mode&unix.S_IFMT != unix.S_IFDIR) {
				return ""
			}
		}
		return fmt.Sprintf("exec: %q: executable file not found in $PATH", name)
	}
	return ""
}

func absent(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) }

// stat returns the mode of a file in the container. Symbolic links are resolved within the container's root.
func (p process) stat(name string) (mode uint32, err error) {
	root, err := unix.Open(filepath.Join(string(p), "root"), unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, errNoRoot
	}
	defer unix.Close(root)
	fd, err := unix.Openat2(root, name, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS})
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	err = unix.Fstat(fd, &st)
	return st.Mode, err
}

var errNoRoot = errors.New("cannot open the container's root")
