package podmanplugin

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// holdPoll is the time between looks for the container's process.
const holdPoll = 100 * time.Millisecond

// hold names a namespace by a process in it, as the daemon does not see its file: by a Holder, if there is none yet.
func (p Plugin) hold(netns string) (path string, err error) {
	if pid := inhabitant(netns); pid != 0 {
		return pathOf(pid), nil
	}
	cmd := exec.Command(p.Holder[0], append(p.Holder[1:], netns)...)
	cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Setsid: true}
	ready, err := cmd.StdoutPipe() // netavark waits for the end of ours
	if err != nil {
		return "", err
	}
	if err := cmd.Start(); err != nil {
		return "", err
	}
	said, _ := io.ReadAll(ready)
	if string(said) != isReady {
		return "", fmt.Errorf("enter the container's network namespace: %s", strings.TrimSpace(string(said)))
	}
	path = pathOf(cmd.Process.Pid)
	return path, cmd.Process.Release()
}

func pathOf(pid int) string { return fmt.Sprintf("/proc/%d/ns/net", pid) }

// isReady is what a Holder says once it is in the namespace.
const isReady = "ready"

// Hold is the Holder: it goes into a network namespace, says so, and stays until the container runs there or Podman gives the namespace up.
// It must run on the main thread.
func Hold(netns string, out *os.File) error {
	file, err := os.Open(netns)
	if err == nil {
		err = errors.Join(unix.Setns(int(file.Fd()), unix.CLONE_NEWNET), file.Close())
	}
	if err != nil {
		fmt.Fprint(out, err)
		return errors.Join(err, out.Close())
	}
	fmt.Fprint(out, isReady)
	if err := out.Close(); err != nil {
		return err
	}
	for sameFile(netns, "/proc/self/ns/net") && inhabitant(netns) == 0 {
		time.Sleep(holdPoll)
	}
	return nil
}

// inhabitant returns a container's process in a network namespace, or 0. Of several it returns the lowest, which lives longest as a rule. Only
// children of conmon count: helpers of weave, netavark and the runtime pass through the namespace before the container runs.
func inhabitant(netns string) (first int) {
	all, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range all {
		pid, _ := strconv.Atoi(filepath.Base(dir))
		if (first == 0 || pid < first) && sameFile(pathOf(pid), netns) && strings.HasPrefix(status(status(filepath.Base(dir), "PPid"), "Name"), "conmon") {
			first = pid
		}
	}
	return first
}

func sameFile(a, b string) bool {
	var x, y unix.Stat_t
	return unix.Stat(a, &x) == nil && unix.Stat(b, &y) == nil && x.Ino == y.Ino && x.Dev == y.Dev
}

// status returns a field of a process's status (proc_pid_status(5)), or "".
func status(pid, field string) string {
	text, _ := os.ReadFile("/proc/" + pid + "/status")
	_, rest, _ := strings.Cut("\n"+string(text), "\n"+field+":\t")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

// podmanProcess returns the directory in /proc of the Podman that creates a network. From Podman 6 on, netavark stands between it and the plugin.
func podmanProcess() string {
	pid := strconv.Itoa(os.Getppid())
	if status(pid, "Name") == "netavark" {
		pid = status(pid, "PPid")
	}
	return "/proc/" + pid
}

// byService reports whether that Podman is the API service.
func byService() bool {
	line, _ := os.ReadFile(podmanProcess() + "/cmdline")
	return strings.Contains(string(line), "\x00system\x00service\x00")
}

// networkDir is where the Podman that runs us has the files of its networks. It holds a lock while it makes one: an ordinary user's is in that
// directory, root's elsewhere.
func networkDir() string {
	open, _ := filepath.Glob(podmanProcess() + "/fd/*")
	for _, fd := range open {
		path, err := os.Readlink(fd)
		if dir := filepath.Dir(path); err == nil && filepath.Base(path) == "netavark.lock" && filepath.Base(dir) != "lock" {
			return dir
		}
	}
	return "/etc/containers/networks"
}
