package lab

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	goruntime "runtime"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// netnsDir is where iproute2, and weave, look for namespaces by name.
const netnsDir = "/run/netns"

// NS is a named network namespace together with its own UTS namespace.
type NS struct {
	Name string
	// Processors is the CPU affinity of programs started in the namespace. Nil allows all processors.
	Processors *unix.CPUSet

	net *os.File
	uts *os.File
	of  bool // opened by NSOf or OpenNet; has no name in netnsDir
	uid int  // owns the sockets that Do opens; see As
}

// NewNS makes a namespace that `ip netns` and `weave attach` can find by name,
// brings lo up in it, and gives it the host name `hostname`.
func NewNS(name, hostname string) (*NS, error) {
	n := &NS{Name: name}
	err := onOwnThread(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET | unix.CLONE_NEWUTS); err != nil {
			return fmt.Errorf("unshare: %w", err)
		}
		if err := unix.Sethostname([]byte(hostname)); err != nil {
			return fmt.Errorf("set hostname: %w", err)
		}
		f, err := os.OpenFile(n.Path(), os.O_CREATE|os.O_EXCL, 0o644) // tests that run in parallel share the names
		if err != nil {
			return err
		}
		_ = f.Close()
		if err := unix.Mount("/proc/thread-self/ns/net", n.Path(), "", unix.MS_BIND, ""); err != nil {
			return fmt.Errorf("name namespace: %w", err)
		}
		if n.net, err = os.Open(n.Path()); err != nil {
			return err
		}
		n.uts, err = os.Open("/proc/thread-self/ns/uts")
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("new namespace %s: %w", name, err)
	}
	return n, n.Up("lo")
}

// NSOf opens the namespaces of an existing process, such as an engine's container. dir is the process's directory in a /proc.
func NSOf(dir string) (*NS, error) {
	n := &NS{Name: dir, of: true}
	var err error
	if n.net, err = os.Open(dir + "/ns/net"); err != nil {
		return nil, err
	}
	n.uts, err = os.Open(dir + "/ns/uts")
	return n, err
}

// OpenNet opens the network namespace that is mounted at path, for Do and the sockets that it opens. It cannot start programs.
func OpenNet(path string) (*NS, error) {
	f, err := os.Open(path)
	return &NS{Name: path, net: f, of: true}, err
}

// Path returns the file on which the network namespace is mounted.
func (n *NS) Path() string { return filepath.Join(netnsDir, n.Name) }

// Close removes the namespace's name. The namespace itself exists as long as processes or sockets use it.
func (n *NS) Close() error {
	_ = n.net.Close()
	_ = n.uts.Close()
	if n.of {
		return nil
	}
	return errors.Join(unix.Unmount(n.Path(), unix.MNT_DETACH), os.Remove(n.Path()))
}

// onOwnThread runs f on a thread that exits afterwards, so f may change the thread's namespaces freely.
func onOwnThread(f func() error) error {
	done := make(chan error, 1)
	go func() {
		goruntime.LockOSThread() // never unlocked: the thread dies with the goroutine
		done <- f()
	}()
	return <-done
}

// Do runs f on a thread inside the network namespace. Sockets that f opens stay in the namespace. Goroutines that f starts run outside it.
func (n *NS) Do(f func() error) error {
	return onOwnThread(func() error {
		if err := unix.Setns(int(n.net.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("enter %s: %w", n.Name, err)
		}
		if n.uid != 0 {
			_ = unix.Setfsuid(n.uid) // of this thread, which ends here
		}
		return f()
	})
}

// As returns a view of the namespace whose sockets belong to a user. In an Ordinary lab all users are the same.
func (n *NS) As(u *User) *NS {
	view := *n
	view.uid = u.UID
	return &view
}

// Start starts cmd inside the namespace.
func (n *NS) Start(cmd *exec.Cmd) error {
	return onOwnThread(func() error {
		for _, f := range []*os.File{n.net, n.uts} {
			if err := unix.Setns(int(f.Fd()), 0); err != nil {
				return fmt.Errorf("enter %s: %w", n.Name, err)
			}
		}
		if n.Processors != nil {
			if err := unix.SchedSetaffinity(0, n.Processors); err != nil { // inherited by cmd; the thread ends here
				return fmt.Errorf("keep %s to its processors: %w", n.Name, err)
			}
		}
		return cmd.Start()
	})
}

// Result is the outcome of a command.
type Result struct {
	Args           []string
	Stdout, Stderr string
	RC             int
	// Held is set if the command exited but a process that it started kept its standard output or error open. In a shell, $(command) would
	// hang.
	Held bool
	// Err is set if the command could not be run or timed out.
	Err  error
	Took time.Duration
}

// String formats the result with its command line.
func (r Result) String() string {
	return fmt.Sprintf("$ %s\nrc=%d err=%v held=%v took=%v\nstdout: %q\nstderr: %q",
		strings.Join(r.Args, " "), r.RC, r.Err, r.Held, r.Took.Round(time.Millisecond), r.Stdout, r.Stderr)
}

// outputGrace is how long a command's output may stay open after it exits. The child of a parallel test has it open until it executes its
// program, which takes seconds on a busy machine.
const outputGrace = 3 * time.Second

// Run runs a command inside the namespace and waits for it. env is added to the environment, and stdin is the command's input.
func (n *NS) Run(ctx context.Context, env []string, stdin, name string, args ...string) Result {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(withoutStage(os.Environ()), env...)
	return finish(ctx, cmd, func() error { return n.Start(cmd) }, stdin, append([]string{filepath.Base(name)}, args...))
}

// finish starts a command and waits for it. args become Result.Args.
func finish(ctx context.Context, cmd *exec.Cmd, start func() error, stdin string, args []string) Result {
	var out, errs bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &out, &errs
	cmd.WaitDelay = outputGrace
	r := Result{Args: args}
	began := time.Now()
	err := start()
	if err == nil {
		err = cmd.Wait()
	}
	r.Stdout, r.Stderr, r.Took = out.String(), errs.String(), time.Since(began)
	var exit *exec.ExitError
	switch {
	case errors.Is(err, exec.ErrWaitDelay):
		r.Held = true
	case ctx.Err() != nil:
		r.RC, r.Err = -1, ctx.Err()
	case errors.As(err, &exit):
		r.RC = exit.ExitCode()
	case err != nil:
		r.RC, r.Err = -1, err
	}
	return r
}

// Links returns a netlink handle that acts inside the namespace. The caller
// closes it.
func (n *NS) Links() (*netlink.Handle, error) {
	return netlink.NewHandleAt(netns.NsHandle(n.net.Fd()))
}

// WithLink calls f with a netlink handle for the namespace and the link named dev.
func (n *NS) WithLink(dev string, f func(*netlink.Handle, netlink.Link) error) error {
	h, err := n.Links()
	if err != nil {
		return err
	}
	defer h.Close()
	l, err := h.LinkByName(dev)
	if err != nil {
		return fmt.Errorf("%s in %s: %w", dev, n.Name, err)
	}
	return f(h, l)
}

// Up sets a link up.
func (n *NS) Up(dev string) error {
	return n.WithLink(dev, func(h *netlink.Handle, l netlink.Link) error { return h.LinkSetUp(l) })
}

// AddAddr adds an address "IP/LEN" to dev. IPv6 addresses skip duplicate address detection, so they are usable at once.
func (n *NS) AddAddr(dev, cidr string) error {
	a, err := netlink.ParseAddr(cidr)
	if err != nil {
		return err
	}
	if a.IP.To4() == nil {
		a.Flags = unix.IFA_F_NODAD
	}
	return n.WithLink(dev, func(h *netlink.Handle, l netlink.Link) error { return h.AddrAdd(l, a) })
}

// DelAddr removes an address from an interface.
func (n *NS) DelAddr(dev, cidr string) error {
	a, err := netlink.ParseAddr(cidr)
	if err != nil {
		return err
	}
	return n.WithLink(dev, func(h *netlink.Handle, l netlink.Link) error { return h.AddrDel(l, a) })
}

// Sysctl writes a value below /proc/sys in the namespace.
func (n *NS) Sysctl(key, value string) error {
	return n.Do(func() error {
		return os.WriteFile("/proc/sys/"+key, []byte(value), 0o644)
	})
}
