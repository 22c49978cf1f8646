package lab

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/thread"
	"weave.example/weave/runtime/sandbox"
)

// Variables that programs in a lab get.
const (
	EnvLab   = "WEAVE_LAB"       // the lab's name. It also selects the lab for commands outside
	EnvNode  = "WEAVE_LAB_NODE"  // the node's name
	EnvNodes = "WEAVE_LAB_NODES" // the names of all nodes and hosts, separated by spaces
	EnvData  = "WEAVE_LAB_DATA"  // a private node's data directory
)

// A place is all that a process needs to enter a node.
type place struct {
	Variables []string
	Host      bool
	Mark      uint64
	Image     *imageUser // nil if the node has the machine's files

	namespaces []*os.File // as in namespaceKinds
}

// variables returns the lab's variables for a node.
func (c Config) variables(node string) []string {
	var names []string
	for _, n := range c.Nodes {
		names = append(names, n.Name)
	}
	all := []string{EnvLab + "=" + c.Name, EnvNode + "=" + node, EnvNodes + "=" + strings.Join(names, " ")}
	if c.Setups[node].Private {
		all = append(all, EnvData+"="+dataDir)
	}
	return all
}

func (s *server) place(n *node) place {
	p := place{Host: n.Host, Mark: n.mark, namespaces: n.namespaces}
	if n.image != nil {
		p.Image, p.Variables = &n.user, []string{"HOME=" + n.user.Home, defaultPath}
		p.Variables = append(p.Variables, n.image.Env...)
	}
	if n.Host {
		p.Variables = append(p.Variables, hostVariables...)
	}
	p.Variables = slices.Concat(p.Variables, n.Env, s.variables(n.Name))
	return p
}

// environment returns the environment of this process with the node's variables. On a host it omits weave's other variables, which are meant
// for the machine's own daemon. An image inherits only the kind of terminal.
func (p place) environment() []string {
	env := slices.DeleteFunc(os.Environ(), func(v string) bool {
		return p.Host && strings.HasPrefix(v, "WEAVE_") || strings.HasPrefix(v, EnvData+"=") || p.Image != nil && !strings.HasPrefix(v, "TERM=")
	})
	values := map[string]string{}
	for _, v := range append(env, p.Variables...) {
		name, _, _ := strings.Cut(v, "=")
		values[name] = v
	}
	return slices.Sorted(maps.Values(values))
}

// do calls f on a thread in the node, in the caller's working directory or the image's. It marks this process as the node's.
//
// Programs that f starts can configure and capture on the network, and can run weave lab exec. They get no other capabilities, so file
// permissions apply as outside.
func (p place) do(f func() error) error {
	dir, err := os.Getwd()
	if err != nil {
		return fmt.Errorf("find the working directory: %w", err)
	}
	if p.Image != nil {
		dir = p.Image.Dir
	}
	_ = setMark(p.Mark) // Serve warns
	return sandbox.OnThread(func() error {
		for _, ns := range p.namespaces {
			err := thread.Enter(ns, 0)
			if errors.Is(err, unix.EPERM) {
				return errors.New("this process has lost the lab's capabilities and cannot enter a node: run the command from the test itself, or from outside the lab")
			}
			if err != nil {
				return os.NewSyscallError("setns", err)
			}
		}
		if err := os.Chdir(dir); err != nil {
			return fmt.Errorf("%w: the node does not see the working directory; change to another", err)
		}
		if err := sandbox.PassOn(unix.CAP_NET_ADMIN, unix.CAP_NET_RAW, unix.CAP_NET_BIND_SERVICE, unix.CAP_SYS_ADMIN, unix.CAP_SYS_CHROOT); err != nil {
			return err
		}
		if p.Image != nil {
			if err := p.Image.become(); err != nil {
				return err
			}
		}
		return f()
	})
}

// spawner returns a function for sandbox.Parent that starts a command in the node.
func (p place) spawner(command []string, attr os.ProcAttr) func() (*os.Process, error) {
	attr.Env = p.environment()
	return func() (child *os.Process, err error) {
		err = p.do(func() (err error) {
			child, err = sandbox.Spawn(command, attr)
			return err
		})
		return child, err
	}
}
