package lab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// quotaPeriod is the interval in which a Quota is renewed.
const quotaPeriod = 100 * time.Millisecond

// ErrNoQuota means that this process cannot create a cgroup with a CPU quota below its own.
var ErrNoQuota = errors.New("a CPU quota needs root, and the cpu controller in cgroups below this process's")

// Quota is a cgroup whose processes share a limited part of one processor.
type Quota struct {
	dir     string
	unified bool           // cgroup v2
	homes   map[int]string // the cgroup that each process came from
}

// Starve makes the processes share a part of one processor: 0.01, the least, is 1 %. Their later children share it too. The caller must
// call Close.
func Starve(share float64, pids ...int) (*Quota, error) {
	own, unified := cpuCgroup(os.Getpid())
	dir, err := os.MkdirTemp(own, "weave-lab-")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoQuota, err)
	}
	q := &Quota{dir: dir, unified: unified, homes: map[int]string{}}
	if err := q.Set(share); err != nil {
		return nil, errors.Join(fmt.Errorf("%w: %w", ErrNoQuota, err), q.Close())
	}
	for _, pid := range pids {
		q.homes[pid], _ = cpuCgroup(pid)
		if err := writeControl(dir, "cgroup.procs", strconv.Itoa(pid)); err != nil {
			return nil, errors.Join(err, q.Close())
		}
	}
	return q, nil
}

// Set changes the share.
func (q *Quota) Set(share float64) error {
	quota := strconv.Itoa(int(share * float64(quotaPeriod.Microseconds()))) // quotaPeriod is the kernel's default
	if q.unified {
		return writeControl(q.dir, "cpu.max", quota)
	}
	return writeControl(q.dir, "cpu.cfs_quota_us", quota)
}

// Close lifts the limit and removes the cgroup. Further calls do nothing.
func (q *Quota) Close() error {
	return Eventually(5*time.Second, func() error {
		procs, err := os.ReadFile(filepath.Join(q.dir, "cgroup.procs"))
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		for _, text := range strings.Fields(string(procs)) {
			pid, _ := strconv.Atoi(text)
			home, ok := q.homes[pid]
			if !ok {
				home = filepath.Dir(q.dir)
			}
			_ = writeControl(home, "cgroup.procs", text) // the process may have ended
		}
		return os.Remove(q.dir)
	})
}

// Favour gives a cgroup the highest weight for processor time, until restore is called. path begins at the root of the hierarchy.
func Favour(path string) (restore func() error, err error) {
	dir := filepath.Join("/sys/fs/cgroup/cpu", path)
	name := "cpu.shares"
	highest := "262144"
	if _, unified := cpuCgroup(os.Getpid()); unified {
		dir = filepath.Join("/sys/fs/cgroup", path)
		name = "cpu.weight"
		highest = "10000"
	}
	was, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return nil, err
	}
	return func() error { return writeControl(dir, name, string(was)) }, writeControl(dir, name, highest)
}

// Renice sets the nice value of all threads of a process, where that is permitted.
func Renice(pid, nice int) {
	threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid)) // the process may have ended
	for _, thread := range threads {
		tid, _ := strconv.Atoi(thread.Name())
		_ = unix.Setpriority(unix.PRIO_PROCESS, tid, nice) // only root may lower the value
	}
}

// cpuCgroup returns the directory of the cgroup that limits a process's processor time, and whether it is of cgroup v2.
func cpuCgroup(pid int) (dir string, unified bool) {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid)) // the process may have ended
	for line := range strings.Lines(string(text)) {
		switch f := strings.SplitN(strings.TrimSpace(line), ":", 3); {
		case len(f) != 3:
		case slices.Contains(strings.Split(f[1], ","), "cpu"):
			return filepath.Join("/sys/fs/cgroup/cpu", f[2]), false
		case f[1] == "":
			dir = f[2]
		}
	}
	return filepath.Join("/sys/fs/cgroup", dir), true
}

// writeControl writes to an existing file of a cgroup.
func writeControl(dir, name, text string) error {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// ProcessorTime returns the time that the processes have run, in total. Those that have ended count as 0.
func ProcessorTime(pids ...int) (total time.Duration) {
	for _, pid := range pids {
		const scheduled = 2 // CPUCLOCK_SCHED; see clock_getcpuclockid(3)
		var ts unix.Timespec
		if unix.ClockGettime(int32(^pid<<3|scheduled), &ts) == nil {
			total += time.Duration(ts.Nano())
		}
	}
	return total
}
