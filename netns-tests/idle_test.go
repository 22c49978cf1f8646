package netnstests

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

const (
	idleFor = 15 * time.Second // length of the measurement
	// idleWakeups is the limit on wake-ups per minute for an idle daemon with one peer, plus its supervisor. They use about half of it.
	// A polling loop, or a thread that blocks without Go's scheduler knowing, adds thousands.
	idleWakeups = 5000
	// idleMemory limits their anonymous memory, in bytes; they use 13 MB. Pages of the program file vary and are not counted.
	idleMemory = 20 << 20
)

// An idle host rarely wakes up and uses little memory, on either path. The test counts context switches instead of time, so a busy machine
// does not affect it.
func TestIdleHostsSleep(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	for _, path := range []string{"sleeve", "fastdp"} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			l := newLab(t, lab.Config{Hosts: 2})
			var ends []*lab.Container
			for i, h := range l.Hosts {
				if path == "sleeve" {
					h.Env = append(h.Env, "WEAVE_NO_FASTDP=1")
				}
				launch(t, h, l.Hosts[0].IP)
				ends = append(ends, container(t, h, fmt.Sprintf("10.2.1.%d/24", i+1)))
			}
			for _, h := range l.Hosts {
				eventually(t, comeBack, func() error { return overlays(h, path, 1) })
			}
			pings(t, ends[0], "10.2.1.2", settle)
			h := l.Hosts[0]
			eventually(t, time.Minute, func() error { // until the activity caused by the launch, the ping and the status queries has ended
				return errors.Join(sleeps(h, idleFor, idleWakeups), keepsLittle(h, idleMemory))
			})
		})
	}
}

// sleeps returns an error if a host's processes wake up more than perMinute times a minute.
func sleeps(h *lab.Host, span time.Duration, perMinute int) error {
	before, began := wakeups(h), time.Now()
	<-time.After(span)
	woken := 0
	for thread, n := range wakeups(h) {
		woken += n - before[thread]
	}
	if got := int(float64(woken) / time.Since(began).Minutes()); got > perMinute {
		return fmt.Errorf("%s is woken %d times a minute", h.Name, got)
	}
	return nil
}

// wakeups returns the voluntary context switches of each thread of a host's processes (proc_pid_status(5)).
func wakeups(h *lab.Host) map[string]int {
	all := map[string]int{}
	for _, pid := range h.PIDs() {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid)) // the pattern is valid
		for _, thread := range threads {
			text, _ := os.ReadFile(thread) // empty if the thread has exited
			for line := range strings.Lines(string(text)) {
				var n int
				if _, err := fmt.Sscanf(line, "voluntary_ctxt_switches: %d", &n); err == nil {
					all[thread] = n
				}
			}
		}
	}
	return all
}

// keepsLittle returns an error if a host's processes use more than limit bytes of anonymous memory.
func keepsLittle(h *lab.Host, limit int) error {
	sum := 0
	for _, pid := range h.PIDs() {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
		if err != nil {
			return err
		}
		for line := range strings.Lines(string(text)) {
			var kb int
			if _, err := fmt.Sscanf(line, "Anonymous: %d kB", &kb); err == nil {
				sum += kb << 10
			}
		}
	}
	if sum > limit {
		return fmt.Errorf("%s has %.1f MB of its own in memory", h.Name, float64(sum)/1e6)
	}
	return nil
}
