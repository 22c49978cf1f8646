package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/netns-tests/lab"
)

// meter measures the CPU time of this program and all its descendants. It prefers a dedicated cgroup, which counts exactly and includes
// softirqs that run in these processes, but misses work deferred to ksoftirqd. Without permission to create a cgroup, it adds up the
// processes' own times.
type meter struct {
	dir  string // of the cgroup; "" if there is none
	file string // path of the cgroup's usage counter
	how  string
}

func newMeter() *meter {
	for _, try := range []struct{ root, counter, how string }{
		{"/sys/fs/cgroup/cpuacct", "cpuacct.usage", "own cpuacct control group"},
		{"/sys/fs/cgroup", "cpu.stat", "own control group (v2)"},
	} {
		dir, err := os.MkdirTemp(try.root, "weave-bench-") // a PID would not be unique: each run has its own PID namespace
		if err != nil {
			continue
		}
		m := &meter{dir: dir, file: filepath.Join(dir, try.counter), how: try.how}
		_, err = os.Stat(m.file)
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(strconv.Itoa(os.Getpid())), 0o644)
		}
		if err == nil {
			return m
		}
		_ = os.Remove(dir)
	}
	return &meter{how: "sum of the processes' times"}
}

// seconds returns the CPU time used so far. Only differences are meaningful.
func (m *meter) seconds() float64 {
	if m.dir == "" {
		return processSeconds()
	}
	text, _ := os.ReadFile(m.file)
	if rest, ok := strings.CutPrefix(string(text), "usage_usec "); ok {
		usec, _, _ := strings.Cut(rest, "\n")
		n, _ := strconv.ParseFloat(usec, 64)
		return n / 1e6
	}
	n, _ := strconv.ParseFloat(strings.TrimSpace(string(text)), 64)
	return n / 1e9
}

// exclude stops counting a process by moving it to a sibling cgroup. Without cgroups it does nothing.
func (m *meter) exclude(pid int) error {
	if m.dir == "" {
		return nil
	}
	dir := m.dir + "-wire"
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0o644)
}

// close moves this process to the parent cgroup. It removes the meter's cgroup once the daemons in it have exited.
func (m *meter) close() {
	if m.dir == "" {
		return
	}
	_ = os.WriteFile(filepath.Join(filepath.Dir(m.dir), "cgroup.procs"), []byte(strconv.Itoa(os.Getpid())), 0o644)
	_ = lab.Eventually(3*time.Second, func() error { return os.Remove(m.dir) })
	_ = os.Remove(m.dir + "-wire")
}

// processSeconds returns the total user and system time of all visible processes and their reaped children.
func processSeconds() float64 {
	const ticksPerSecond = 100 // USER_HZ, the same on every Linux platform Go runs on
	stats, _ := filepath.Glob("/proc/[0-9]*/stat")
	var ticks float64
	for _, path := range stats {
		text, err := os.ReadFile(path)
		if err != nil {
			continue
		}
		f := bytes.Fields(text[bytes.LastIndexByte(text, ')')+1:])
		for i := 11; i <= 14 && i < len(f); i++ { // utime, stime, cutime, cstime
			n, _ := strconv.ParseFloat(string(f[i]), 64)
			ticks += n
		}
	}
	return ticks / ticksPerSecond
}

// cpuTime returns the processor time that processes have used so far (clock_getcpuclockid(3)).
func cpuTime(pids []int) (sum time.Duration, err error) {
	const scheduled = 2 // CPUCLOCK_SCHED
	for _, pid := range pids {
		var t unix.Timespec
		if err := unix.ClockGettime(int32(^pid<<3|scheduled), &t); err != nil {
			return 0, fmt.Errorf("processor time of process %d: %w", pid, err)
		}
		sum += time.Duration(t.Nano())
	}
	return sum, nil
}

// rss returns the resident memory of a process, in megabytes.
func rss(pid int) (float64, error) { return memory(pid, "VmRSS:") }

// anonymous returns the resident memory that is not backed by files, in megabytes. File pages vary with what the program does, and are
// shared with other processes that run it.
func anonymous(pid int) (float64, error) { return memory(pid, "RssAnon:") }

// memory reads a line of /proc/PID/status (proc_pid_status(5)), in megabytes.
func memory(pid int, name string) (float64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == name {
			kb, err := strconv.ParseFloat(f[1], 64)
			return kb / 1000, err
		}
	}
	return 0, fmt.Errorf("no %s of process %d", name, pid)
}

// stolen returns how long the hypervisor has kept the processors waiting since boot, or 0 if that is unknown (proc_stat(5)).
func stolen() time.Duration {
	const column, tick = 8, 10 * time.Millisecond
	text, _ := os.ReadFile("/proc/stat")
	fields := strings.Fields(string(text))
	if len(fields) <= column {
		return 0
	}
	ticks, _ := strconv.Atoi(fields[column])
	return time.Duration(ticks) * tick
}
