package plugin

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/proc"
	"weave.example/weave/internal/util/thread"
)

// holdPoll is the time between checks for the container's process.
const holdPoll = 100 * time.Millisecond

// hold returns a /proc path for a namespace, because the daemon cannot see the namespace's file. It starts a holder if the namespace has no
// container process yet.
func (p Plugin) hold(netns string) (path string, err error) {
	if pid := containerPID(netns); pid != 0 {
		return pathOf(pid), nil
	}
	cmd := exec.Command(p.Holder[0], append(p.Holder[1:], netns)...)
	cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Setsid: true}
	ready, err := cmd.StdoutPipe() // the holder must not inherit stdout, on which netavark waits for EOF
	if err != nil {
		return "", err
	}
	if err := cmd.Start(); err != nil {
		return "", err
	}
	output, _ := io.ReadAll(ready)
	if string(output) != isReady {
		return "", fmt.Errorf("enter the container's network namespace: %s", strings.TrimSpace(string(output)))
	}
	path = pathOf(cmd.Process.Pid)
	return path, cmd.Process.Release()
}

func pathOf(pid int) string { return fmt.Sprintf("/proc/%d/ns/net", pid) }

// isReady is printed by the holder once it is in the namespace.
const isReady = "ready"

// Hold runs the holder. It enters a network namespace, reports that on out, and stays until the container runs there or Podman removes the
// namespace. It must be called on the main thread.
func Hold(netns string, out *os.File) error {
	file, err := os.Open(netns)
	if err == nil {
		err = errors.Join(thread.Enter(file, unix.CLONE_NEWNET), file.Close())
	}
	if err != nil {
		fmt.Fprint(out, err)
		return errors.Join(err, out.Close())
	}
	fmt.Fprint(out, isReady)
	if err := out.Close(); err != nil {
		return err
	}
	for sameFile(netns, "/proc/self/ns/net") && containerPID(netns) == 0 {
		time.Sleep(holdPoll)
	}
	return nil
}

// containerPID returns a container's process in a network namespace, or 0. Of several it returns the lowest pid, which usually lives
// longest. Only children of conmon count, because helpers of weave, netavark and the runtime enter the namespace before the container runs.
func containerPID(netns string) (first int) {
	for _, p := range proc.All() {
		pid := p.PID()
		if (first == 0 || pid < first) && sameFile(pathOf(pid), netns) && strings.HasPrefix(proc.Of(p.Stat().Parent).Name(), "conmon") {
			first = pid
		}
	}
	return first
}

func sameFile(a, b string) bool {
	var x, y unix.Stat_t
	return unix.Stat(a, &x) == nil && unix.Stat(b, &y) == nil && x.Ino == y.Ino && x.Dev == y.Dev
}

// podmanProcess returns the /proc directory of the Podman that is creating a network. From Podman 6 on, it is the parent of netavark.
func podmanProcess() proc.Dir {
	parent := proc.Of(os.Getppid())
	if parent.Name() == "netavark" {
		return proc.Of(parent.Stat().Parent)
	}
	return parent
}

// byService reports whether the calling Podman is the API service.
func byService() bool {
	return strings.Contains(podmanProcess().Text("cmdline"), "\x00system\x00service\x00")
}

// networkDir returns the directory of the calling Podman's network files. It finds a user's directory by the lock that Podman holds there
// while it creates a network. Root's lock is elsewhere, and its directory is fixed.
func networkDir() string {
	open, _ := filepath.Glob(podmanProcess().Path("fd/*"))
	for _, fd := range open {
		path, err := os.Readlink(fd)
		if dir := filepath.Dir(path); err == nil && filepath.Base(path) == "netavark.lock" && filepath.Base(dir) != "lock" {
			return dir
		}
	}
	return "/etc/containers/networks"
}
