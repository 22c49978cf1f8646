package lab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
)

// MachineUser is the ordinary user that every machine has. It has subordinate IDs for containers; see subuid(5).
const (
	MachineUser    = "weave-tester"
	MachineUserRun = "/run/user/54321" // XDG_RUNTIME_DIR
	machineUserID  = 54321
	firstSubordine = 600000
)

// accounts writes the machine's account files: copies of the real system's files, plus MachineUser.
func (m *Machine) accounts() error {
	dir := filepath.Join(m.disk, "accounts")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	subordinate := fmt.Sprintf("%s:%d:65536\n", MachineUser, firstSubordine)
	for name, line := range map[string]string{
		"passwd": fmt.Sprintf("%s:x:%d:%d::%s:/bin/sh\n", MachineUser, machineUserID, machineUserID, m.home()),
		"group":  fmt.Sprintf("%s:x:%d:\n", MachineUser, machineUserID),
		"subuid": subordinate, "subgid": subordinate,
	} {
		text, err := os.ReadFile("/etc/" + name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, name), append(text, line...), 0o644); err != nil {
			return err
		}
	}
	config := filepath.Join(m.home(), ".config/containers")
	if err := os.MkdirAll(config, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(config, "storage.conf"), []byte("[storage]\ndriver = \"overlay\"\n"), 0o644); err != nil {
		return err
	}
	if err := os.Chmod(m.disk, 0o755); err != nil {
		return err
	}
	return filepath.WalkDir(m.home(), func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Lchown(path, machineUserID, machineUserID)
	})
}

func (m *Machine) home() string { return filepath.Join(m.disk, "home") }

// AsUser runs a command on the machine as its ordinary user, in the environment of a login session.
func (m *Machine) AsUser(args ...string) Result { return m.AsUserWith("", args...) }

// AsUserWith is like AsUser, with standard input.
func (m *Machine) AsUserWith(stdin string, args ...string) Result {
	return m.RunEnv(nil, stdin, m.asUser(args...)...)
}

// StartUserEngine starts the ordinary user's "docker" or "podman" service, in place of root's, and waits until it answers.
func (m *Machine) StartUserEngine(engine string) (err error) {
	cmd, socket := &m.podman, MachineUserRun+"/podman/podman.sock"
	script := `mkdir -p "${0%/*}"; exec podman system service -t 0 "unix://$0"`
	if engine == "docker" {
		cmd, socket = &m.docker, MachineUserRun+"/docker.sock"
		script = `exec rootlesskit --net=slirp4netns --port-driver=builtin --copy-up=/etc --copy-up=/run --propagation=rslave sh -c '
			rm -f /run/docker /run/containerd /run/xtables.lock; exec dockerd'`
	}
	if *cmd, err = m.background("user.log", m.asUser("sh", "-c", script, socket)...); err != nil {
		return err
	}
	return m.answers("user.log", socket)
}

func (m *Machine) asUser(args ...string) []string {
	const run = MachineUserRun
	made := fmt.Sprintf("mkdir -p %s; chown %d:%d %s; cd %s; exec \"$@\"", run, machineUserID, machineUserID, run, m.home())
	id := strconv.Itoa(machineUserID)
	return append([]string{
		"sh", "-c", made, "sh", "setpriv", "--reuid=" + id, "--regid=" + id, "--init-groups", "env", "-u", "SUDO_UID",
		"HOME=" + m.home(), "USER=" + MachineUser, "XDG_RUNTIME_DIR=" + run,
	}, args...)
}

// WeaveAsUser runs a copy of the weave binary as the ordinary user.
func (m *Machine) WeaveAsUser(args ...string) Result {
	bin := filepath.Join(m.disk, "weave")
	if _, err := os.Stat(bin); err != nil {
		from, err := m.Host.binary()
		if err == nil {
			err = copyFile(bin, from)
		}
		if err != nil {
			return Result{Args: args, RC: -1, Err: err}
		}
	}
	return m.RunEnv(allProcessors, "", m.asUser(append([]string{bin}, args...)...)...)
}

// copyFile copies a file and makes the copy executable.
func copyFile(to, from string) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return WriteProgram(to, text)
}

// WriteProgram writes a file that all users may execute. It keeps other goroutines from forking meanwhile: a child would hold the file open
// for writing, and executing it would fail with ETXTBSY.
func WriteProgram(path string, text []byte) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	return errors.Join(os.WriteFile(path, text, 0o755), os.Chmod(path, 0o755))
}
