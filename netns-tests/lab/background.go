package lab

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Service is a program that runs on a machine, or on the underlay, until it is stopped or the machine crashes.
type Service struct {
	Log string // path of its log file
	cmd *exec.Cmd
}

// Serve starts a program on the machine. Its output goes to NAME.log on the machine's disk.
func (m *Machine) Serve(name string, args ...string) (*Service, error) {
	cmd, err := m.background(name+".log", args...)
	return &Service{filepath.Join(m.disk, name+".log"), cmd}, err
}

// Stop kills the program and waits for it to exit.
func (s *Service) Stop() {
	if s == nil || s.cmd == nil || s.cmd.Process == nil || s.cmd.ProcessState != nil {
		return
	}
	for _, pid := range childrenOf(s.cmd.Process.Pid) { // the process itself is nsenter
		_ = unix.Kill(pid, unix.SIGKILL)
	}
	_ = s.cmd.Process.Kill()
	_ = s.cmd.Wait()
}

// Command returns a command that runs on the machine. The caller starts it.
func (m *Machine) Command(ctx context.Context, args ...string) *exec.Cmd {
	return m.command(ctx, args...)
}

// Disk returns the directory that survives a crash.
func (m *Machine) Disk() string { return m.disk }

// Path returns the path of a machine's file as seen from outside the machine.
func (m *Machine) Path(file string) string { return fmt.Sprintf("/proc/%d/root%s", m.pid, file) }
