package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// commandLimit is the timeout for a weave command.
const commandLimit = 45 * time.Second

// Host is a namespace on the underlay with directories for one weave daemon.
type Host struct {
	*NS
	Index    int
	IP, IP6  string // on the underlay, without prefix length
	StateDir string
	RunDir   string
	Env      []string // added for every weave command on this host, and every command on its Machine
	Bin      string   // this host's weave binary; if empty, Binary()
	lab      *Lab
	next     int // number of the next container
	users    []*User
}

func newHost(l *Lab, index int) (*Host, error) {
	n, err := NewNS(fmt.Sprintf("%s-h%d", l.ID, index), fmt.Sprintf("host%d", index))
	if err != nil {
		return nil, err
	}
	h := &Host{
		NS: n, Index: index, lab: l,
		IP: fmt.Sprintf("10.99.0.%d", index), IP6: fmt.Sprintf("fd99::%d", index),
		StateDir: filepath.Join(l.Dir, fmt.Sprintf("s%d", index)),
		RunDir:   filepath.Join(l.Dir, fmt.Sprintf("r%d", index)),
	}
	for _, d := range []string{h.StateDir, h.RunDir} {
		if err := os.Mkdir(d, 0o755); err != nil {
			return nil, err
		}
	}
	l.watch.add(h.StateDir)
	return h, nil
}

// Lab returns the lab that the host belongs to.
func (h *Host) Lab() *Lab { return h.lab }

// port returns the name of this host's port on the underlay bridge.
func (h *Host) port() string { return fmt.Sprintf("h%d", h.Index) }

func (h *Host) address() error {
	if h.lab.cfg.Plain {
		if err := PlainNIC(h.NS, "eth0"); err != nil {
			return err
		}
	}
	return errors.Join(h.AddAddr("eth0", h.IP+"/24"), h.AddAddr("eth0", h.IP6+"/64"))
}

// dirs returns the environment variables that give this host's daemon its own directories.
func (h *Host) dirs() []string {
	return []string{"WEAVE_STATE_DIR=" + h.StateDir, "WEAVE_RUN_DIR=" + h.RunDir}
}

// Run is like NS.Run. Lab.Close reports a crash of the command, or of a daemon in the state directory that env names.
func (h *Host) Run(ctx context.Context, env []string, stdin, path string, args ...string) Result {
	for _, e := range env {
		if dir, ok := strings.CutPrefix(e, "WEAVE_STATE_DIR="); ok {
			h.lab.watch.add(dir)
		}
	}
	return h.lab.watch.around(func() Result { return h.NS.Run(ctx, env, stdin, path, args...) })
}

// Weave runs the weave binary on this host.
func (h *Host) Weave(args ...string) Result { return h.WeaveEnv(nil, args...) }

// WeaveEnv is like Weave, with extra environment variables.
func (h *Host) WeaveEnv(env []string, args ...string) Result {
	bin, err := h.binary()
	if err != nil {
		return Result{Args: append([]string{"weave"}, args...), RC: -1, Err: err}
	}
	ctx, cancel := context.WithTimeout(context.Background(), commandLimit)
	defer cancel()
	all := append(append(h.dirs(), h.Env...), env...)
	return h.Run(ctx, all, "", bin, args...)
}

func (h *Host) binary() (string, error) {
	if h.Bin != "" {
		return h.Bin, nil
	}
	return Binary()
}

// Log returns the daemon's log so far, including rotated files.
func (h *Host) Log() string {
	files, _ := filepath.Glob(filepath.Join(h.StateDir, "weave.log*"))
	var all []byte
	for _, file := range slices.Backward(files) { // weave.log.1 before weave.log
		b, _ := os.ReadFile(file)
		all = append(all, b...)
	}
	return string(all)
}

// DaemonPID returns the host's weave process that listens on the control port. It retries, because a scan of /proc is not atomic and can
// miss entries that change meanwhile.
func (h *Host) DaemonPID() (pid int, err error) {
	err = Eventually(time.Second, func() error {
		for _, pid = range h.PIDs() {
			if Listening(pid, 6783) {
				return nil
			}
		}
		pid = 0
		return fmt.Errorf("host%d: nothing of ours listens on port 6783 (processes %v)", h.Index, h.PIDs())
	})
	return pid, err
}

// PIDs returns this host's weave processes: daemon, supervisor and commands.
func (h *Host) PIDs() []int {
	bin, err := h.binary()
	if err != nil {
		return nil
	}
	return pidsWithEnv(bin, "WEAVE_RUN_DIR="+h.RunDir)
}

// KillAll kills every weave process of the host, as a power failure would.
func (h *Host) KillAll() error {
	return Eventually(5*time.Second, func() error {
		pids := h.PIDs()
		for _, u := range h.users {
			pids = append(pids, u.Daemons()...)
		}
		for _, pid := range pids {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
		if len(pids) > 0 {
			return fmt.Errorf("host%d: processes %v will not die", h.Index, pids)
		}
		return nil
	})
}

// Container is a network namespace with only lo, kept alive by a process. It resembles a container started with --network none.
type Container struct {
	*NS
	Host *Host
	PID  int
	proc *exec.Cmd
}

// NewContainer makes a container on the host.
func (h *Host) NewContainer() (*Container, error) {
	h.next++
	name := fmt.Sprintf("%s-h%dc%d", h.lab.ID, h.Index, h.next)
	n, err := NewNS(name, name)
	if err != nil {
		return nil, err
	}
	n.Processors = h.Processors
	c := &Container{NS: n, Host: h, proc: exec.Command("sleep", "infinity")}
	if err := n.Start(c.proc); err != nil {
		return nil, err
	}
	c.PID = c.proc.Process.Pid
	h.lab.conts = append(h.lab.conts, c)
	return c, nil
}

// Close stops the container. Further calls do nothing.
func (c *Container) Close() error {
	if c.proc.ProcessState != nil {
		return nil
	}
	_ = c.proc.Process.Kill()
	_ = c.proc.Wait()
	return c.NS.Close()
}

// Policy runs `weave policy set` with a policy.
func (h *Host) Policy(text string) Result {
	bin, err := h.binary()
	if err != nil {
		return Result{RC: -1, Err: err}
	}
	ctx, cancel := context.WithTimeout(context.Background(), commandLimit)
	defer cancel()
	return h.Run(ctx, append(h.dirs(), h.Env...), text, bin, "policy", "set", "-")
}
