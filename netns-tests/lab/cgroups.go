package lab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// containerCgroup matches a cgroup's path up to the first ID of a container or pod.
var containerCgroup = regexp.MustCompile(`^.*?[0-9a-f]{64}[^/]*`)

// containerCgroups returns the paths of the cgroups that engines have created for the machine's running containers and pods.
func (m *Machine) containerCgroups() (paths []string) {
	own := cgroupsOf(fmt.Sprintf("/proc/%d/cgroup", m.pid))
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/root/proc/[0-9]*/cgroup", m.pid))
	for _, file := range files {
		for _, path := range cgroupsOf(file) {
			path = containerCgroup.FindString(path)
			holdsLab := slices.ContainsFunc(own, func(o string) bool { return strings.HasPrefix(o, path) }) // the lab may run in a container
			if path != "" && !holdsLab && !slices.Contains(paths, path) {
				paths = append(paths, path)
			}
		}
	}
	return paths
}

// cgroupsOf returns the paths that a file /proc/PID/cgroup lists.
func cgroupsOf(file string) (paths []string) {
	text, _ := os.ReadFile(file) // the process may have ended
	for line := range strings.Lines(string(text)) {
		if f := strings.SplitN(strings.TrimSpace(line), ":", 3); len(f) == 3 {
			paths = append(paths, f[2])
		}
	}
	return paths
}

// removeCgroups removes cgroups and those below them from all hierarchies, as soon as their killed processes are gone. They would
// otherwise outlive the lab's namespaces.
func removeCgroups(paths []string) {
	hierarchies := []string{"/sys/fs/cgroup"}
	if _, err := os.Stat("/sys/fs/cgroup/cgroup.procs"); err != nil { // cgroup v1
		hierarchies, _ = filepath.Glob("/sys/fs/cgroup/*")
	}
	var dirs []string
	for _, h := range hierarchies {
		for _, path := range paths {
			_ = filepath.WalkDir(h+path, func(name string, d fs.DirEntry, err error) error {
				if err == nil && d.IsDir() {
					dirs = append(dirs, name)
				}
				return nil
			})
		}
	}
	_ = Eventually(5*time.Second, func() error {
		for _, dir := range slices.Backward(dirs) {
			if err := os.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		return nil
	})
}
