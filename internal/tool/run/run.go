package run

import (
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/sandbox"
)

// InitVerb is the hidden command that calls Serve. Its arguments are the program's.
const InitVerb = "run-init"

// Config describes the program's surroundings.
type Config struct {
	Hostname   string
	ResolvConf string // "" keeps the host's
	Ports      []Port
}

// A Network attaches a process to weave's network.
type Network interface {
	Attach(target string) ([]netip.Addr, error)
	Detach(target string)
}

// The two processes take turns. Run sends a handover, and Serve answers once its namespace exists. Run sends the addresses, and Serve
// answers once the program has ended. Run detaches and hangs up. Either one hangs up early if it fails, and reports its own error.
type handover struct {
	Config
	Nested   bool // the program needs a user namespace with these IDs
	UID, GID int
}

// Run runs a command in the network, and returns its exit code.
func Run(cfg Config, network Network, command []string) (int, error) {
	if err := sandbox.Find(command[0]); err != nil {
		return 0, err
	}
	if err := sandbox.Check(); err != nil {
		return 0, fmt.Errorf("weave run cannot start: %w", err)
	}
	child, err := sandbox.Start(append([]string{InitVerb}, command...), unix.CLONE_NEWNS|unix.CLONE_NEWUTS, true)
	if err != nil {
		return 0, err
	}
	failure := make(chan error, 1)
	go func() {
		defer child.Conn.Close()
		failure <- accompany(child, handover{cfg, !sandbox.Privileged(), os.Geteuid(), os.Getegid()}, network)
	}()
	code := child.Wait()
	return code, <-failure
}

// accompany is Run's side of the conversation with Serve.
func accompany(child *sandbox.Child, h handover, network Network) error {
	exchange := func(message any) bool {
		_ = json.NewEncoder(child.Conn).Encode(message) // the read fails too
		_, err := child.Conn.Read([]byte{0})
		return err == nil
	}
	if !exchange(h) {
		return nil
	}
	target := strconv.Itoa(child.Pid)
	addrs, err := network.Attach(target)
	if err == nil && exchange(addrs) {
		network.Detach(target)
	}
	return err
}

// Serve prepares the namespaces, runs the program and returns its exit code. Everything that it opens ends with the process.
func Serve(command []string) (int, error) {
	parent, err := sandbox.Inner()
	if err != nil {
		return 0, err
	}
	var h handover
	messages := json.NewDecoder(parent.Conn)
	if err := messages.Decode(&h); err != nil {
		return 0, err
	}
	ports, err := h.enter()
	if err != nil {
		return 0, err
	}
	_, _ = parent.Conn.Write([]byte{0}) // the read fails too
	var addrs []netip.Addr
	if messages.Decode(&addrs) != nil {
		return 1, nil
	}
	defer func() {
		_, _ = parent.Conn.Write([]byte{0})
		_, _ = io.Copy(io.Discard, parent.Conn)
	}()
	own, err := openOutlet(addrs)
	if err != nil {
		return 0, fmt.Errorf("open the way out: %w", err)
	}
	ports.own.Store(&own)
	code, err := parent.Supervise(func() (*os.Process, error) {
		return sandbox.Spawn(command, os.ProcAttr{Env: os.Environ(), Sys: h.attributes()})
	})
	if err != nil {
		return 0, err
	}
	_ = parent.Interruptible(linger) // the program's exit code counts
	return code, nil
}

// enter moves the calling thread into a new network namespace, and publishes its ports.
func (h handover) enter() (*publisher, error) {
	if err := unix.Sethostname([]byte(h.Hostname)); err != nil {
		return nil, os.NewSyscallError("sethostname", err)
	}
	if h.ResolvConf != "" {
		if err := sandbox.ResolveWith(h.ResolvConf); err != nil {
			return nil, err
		}
	}
	if h.Nested {
		if err := sandbox.CoverPodman("podman cannot run under weave run. Run it outside, and give its container --network weave."); err != nil {
			return nil, err
		}
	}
	if err := sandbox.NewNetwork(); err != nil {
		return nil, err
	}
	_ = sandbox.ShowInterfaces() // few programs look there
	return publish(h.Ports)
}

func (h handover) attributes() *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL}
	if h.Nested {
		attr.Cloneflags = unix.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: h.UID, Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: h.GID, Size: 1}}
	}
	return attr
}
