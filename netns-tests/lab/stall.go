package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Stall stops the host's daemon with SIGSTOP. See StallProcess.
func (h *Host) Stall() (resume func(), err error) {
	pid, err := h.DaemonPID()
	if err != nil {
		return nil, err
	}
	return StallProcess(pid)
}

// StallProcess stops a process with SIGSTOP, and waits until none of its threads runs. The first call of resume lets it continue.
func StallProcess(pid int) (resume func(), err error) {
	if err := unix.Kill(pid, unix.SIGSTOP); err != nil {
		return nil, fmt.Errorf("stall process %d: %w", pid, err)
	}
	resume = sync.OnceFunc(func() { _ = unix.Kill(pid, unix.SIGCONT) })
	err = Eventually(10*time.Second, func() error {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
		for _, file := range threads {
			if text, err := os.ReadFile(file); err == nil && !strings.Contains(string(text), "\nState:\tT") {
				return fmt.Errorf("process %d does not stop", pid)
			}
		}
		return nil
	})
	if err != nil {
		resume()
		return nil, err
	}
	return resume, nil
}
