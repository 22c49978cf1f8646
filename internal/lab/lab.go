package lab

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/sandbox"
)

// InitVerb is the hidden command that calls Serve. Its arguments are the directory for captures and the lab's command, which JSON could not
// carry unless they are UTF-8.
const InitVerb = "lab-init"

// Run builds a lab, runs a command in the tester and removes the lab. It returns the command's exit code. Without a command, the lab lasts
// until a signal arrives.
func Run(cfg Config, command []string) (int, error) {
	if len(command) > 0 {
		if err := sandbox.Find(command[0]); err != nil {
			return 0, err
		}
	}
	if err := sandbox.Check(); err != nil {
		return 0, fmt.Errorf("weave lab cannot start: %w", err)
	}
	root := cfg.hasHosts() || os.Geteuid() == overflowUID
	child, err := sandbox.Start(append([]string{InitVerb, cfg.Capture}, command...), unix.CLONE_NEWPID|unix.CLONE_NEWNS, root)
	if err != nil {
		return 0, err
	}
	_ = json.NewEncoder(child.Conn).Encode(handover{cfg, socketName(os.Geteuid(), cfg.Name)}) // if the child has died, Wait reports it
	return child.Wait(), nil
}

// overflowUID is the ID under which a user namespace sees all users that it does not map. A lab with that ID would take them for its owner.
const overflowUID = 65534

// handover is what Run sends to Serve.
type handover struct {
	Config
	Socket string
}

// server is a running lab.
type server struct {
	handover
	nodes     []*node     // as in Config.all
	shared    [2]*os.File // the user and PID namespaces
	network   *network
	random    bool       // loss or jitter has been set; guarded by network.mu
	processes sync.Mutex // held while processes are searched or signalled; guards node.paused and node.tapLinks
}

// Serve is the first process in the lab's namespaces. It returns the exit code of the command. Everything that it opens ends with the
// process.
func Serve(args []string) (code int, err error) {
	parent, err := sandbox.Inner()
	if err != nil {
		return 0, err
	}
	s, command := &server{}, args[1:]
	if err := json.NewDecoder(parent.Conn).Decode(&s.handover); err != nil {
		return 0, err
	}
	s.Capture = args[0]
	if err := parent.Interruptible(s.start); err != nil {
		return 0, fmt.Errorf("weave lab cannot start: %w", err)
	}
	switch {
	case s.JSON:
		if err := json.NewEncoder(os.Stdout).Encode(s.status()); err != nil {
			return 0, err
		}
	case len(command) == 0:
		fmt.Fprintf(os.Stderr, "Lab %s is ready, with %s. 'weave lab exec %s COMMAND' runs a command in a node, and Ctrl-C ends the lab.\n",
			s.Name, summary(s.Nodes), s.Nodes[0].Name)
	}
	if len(command) == 0 {
		parent.Idle()
	} else {
		child, err := s.place(s.nodes[len(s.nodes)-1]).spawn(command)
		if err != nil {
			return 0, err
		}
		code = parent.Supervise(child)
	}
	s.network.mu.Lock() // for good, so that the captures end with a whole frame
	s.dismantle()
	if code != 0 && s.random {
		fmt.Fprintf(os.Stderr, "weave lab: --seed %d repeats the choices of loss and jitter\n", s.Seed)
	}
	return code, nil
}

// start builds the lab.
func (s *server) start() error {
	outside, err := net.Listen("unix", s.Socket)
	if errors.Is(err, unix.EADDRINUSE) {
		return fmt.Errorf("a lab named %s is running already: end it, or choose another --name", s.Name)
	}
	if err != nil {
		return err
	}
	for port, n := range s.all() {
		s.nodes = append(s.nodes, &node{Node: n, addresses: addressesOf(port, n)})
	}
	captures, err := openCaptures(s.Capture, s.nodes)
	if err != nil {
		return fmt.Errorf("--pcap: %w", err)
	}
	if err := s.mount(); err != nil {
		return err
	}
	for i, kind := range []string{"user", "pid"} {
		if s.shared[i], err = os.Open("/proc/self/ns/" + kind); err != nil {
			return err
		}
	}
	for _, n := range s.nodes {
		if err := sandbox.OnThread(func() error { return n.create(s.nodes, s.Socket) }); err != nil {
			return fmt.Errorf("create %s: %w", n.Name, err)
		}
	}
	if s.network, err = newNetwork(s.nodes, s.Seed, captures); err != nil {
		return err
	}
	go s.network.run()
	if err := s.launchHosts(); err != nil {
		return err
	}
	for _, f := range s.Faults {
		if err := s.apply(f); err != nil {
			return err
		}
	}
	go s.serve(outside)
	for _, n := range s.nodes {
		go s.serve(n.control)
	}
	return nil
}

// dismantle does at once what the end of this process would do in turn. The kernel takes some 30 ms to remove each interface.
func (s *server) dismantle() {
	if os.Getpid() == 1 {
		_ = unix.Kill(-1, unix.SIGKILL) // all other processes of the PID namespace, if any
	}
	var closing sync.WaitGroup
	for _, n := range s.nodes {
		closing.Go(func() { n.tap.Close() })
	}
	closing.Wait()
}

// mount prepares the files that all nodes see.
func (s *server) mount() error {
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		fmt.Fprintln(os.Stderr, "WARNING: weave lab may not mount /proc and /sys here, so ps and pkill see wrong process IDs. "+
			"Start the container with --security-opt systempaths=unconfined")
	}
	if err := sandbox.Cover("/etc/hosts", hostsFile(s.nodes)); err != nil {
		return err
	}
	return sandbox.ResolveWith("nameserver 127.0.0.1\n") // other names fail at once
}
