package lab

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/peercred"
	"weave.example/weave/runtime/sandbox"
)

// InitVerb is the hidden command that calls Serve. Its arguments are the lab's three directories and its command, which JSON could not
// carry unless they are UTF-8.
const InitVerb = "lab-init"

// Run builds a lab, runs a command in the tester and removes the lab. It returns the command's exit code. Without a command, the lab lasts
// until a signal arrives or a client stops it.
func Run(cfg Config, command []string) (int, error) {
	if len(command) > 0 {
		if err := sandbox.Find(command[0]); err != nil {
			return 0, err
		}
	}
	if err := sandbox.Check(); err != nil {
		return 0, fmt.Errorf("weave lab cannot start: %w", err)
	}
	images, err := mountImages(cfg.Setups)
	if err != nil {
		return 0, fmt.Errorf("weave lab cannot start: %w", err)
	}
	defer images.close()
	const namespaces = unix.CLONE_NEWPID | unix.CLONE_NEWNS
	args := append([]string{InitVerb, cfg.Capture, cfg.Dir, cfg.Logs}, command...)
	var child *sandbox.Child
	if images.user != nil {
		child, err = sandbox.Join(args, namespaces, images.user)
	} else {
		// A lab with the ID of all unmapped users would take them for its owner.
		child, err = sandbox.Start(args, namespaces, cfg.hasHosts() || os.Geteuid() == peercred.OverflowUID)
	}
	if err != nil {
		return 0, err
	}
	h := handover{cfg, socketName(os.Geteuid(), cfg.Name), sandbox.Privileged(), images.imageSet}
	_ = json.NewEncoder(child.Conn).Encode(h) // if the child has died, Wait reports it
	return child.Wait(), nil
}

// handover is what Run sends to Serve.
type handover struct {
	Config
	Socket     string
	Privileged bool // the lab has no user namespace
	imageSet
}

// server is a running lab.
type server struct {
	handover
	parent    *sandbox.Parent
	nodes     []*node     // as in Config.all
	shared    [2]*os.File // the user and PID namespaces
	network   *network
	journal   *journal
	schedule  schedule
	dirLock   *os.File     // nil without Dir
	verdict   func() error // the result of judge
	stopped   atomic.Bool  // a client has ended the lab
	random    bool         // a fault depends on the seed; guarded by network.mu
	processes sync.Mutex   // held while processes are searched, signalled or started; guards node.tapLinks
}

// Serve is the first process in the lab's namespaces. It returns the exit code of the command. Everything that it opens ends with the
// process.
func Serve(args []string) (code int, err error) {
	parent, err := sandbox.Inner()
	if err != nil {
		return 0, err
	}
	s, command := &server{parent: parent}, args[3:]
	s.verdict = sync.OnceValue(s.judge)
	if err := json.NewDecoder(parent.Conn).Decode(&s.handover); err != nil {
		return 0, err
	}
	s.Capture, s.Dir, s.Logs = args[0], args[1], args[2]
	if err := parent.Interruptible(s.start); err != nil {
		if s.journal != nil {
			if logs := s.journal.tails(false); logs != "" {
				s.printLogs(logs)
			}
		}
		if errors.Is(err, unix.EMFILE) {
			err = fmt.Errorf("%w: each node takes about ten; raise the limit with ulimit -n", err)
		}
		return 0, fmt.Errorf("weave lab cannot start: %w", err)
	}
	switch {
	case s.JSON:
		if err := json.NewEncoder(os.Stdout).Encode(s.status()); err != nil {
			return 0, err
		}
	case len(command) == 0:
		fmt.Fprintf(os.Stderr, "Lab %s is ready, with %s. 'weave lab exec %s COMMAND' runs a command in a node, and Ctrl-C or 'weave lab stop' ends the lab.\n",
			s.Name, summary(s.Nodes), s.Nodes[0].Name)
		for _, n := range s.Nodes {
			for _, p := range s.Ports[n.Name] {
				fmt.Fprintf(os.Stderr, "%s has port %v\n", n.Name, p)
			}
		}
	}
	if len(command) == 0 {
		parent.Idle()
	} else if code, err = s.runCommand(command); err != nil {
		return 0, err
	}
	return s.end(code), nil
}

func note(format string, args ...any) { fmt.Fprintf(os.Stderr, "weave lab: "+format+"\n", args...) }

func warn(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "WARNING: weave lab: "+format+"\n", args...)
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
		setup := s.Setups[n.Name].expanded(s.variables(n.Name))
		s.nodes = append(s.nodes, &node{Node: n, Setup: setup, addresses: addressesOf(port, n), image: s.Images[setup.Image]})
	}
	if err := s.openDir(); err != nil {
		return fmt.Errorf("--dir: %w", err)
	}
	if err := s.openJournal(); err != nil {
		return err
	}
	if err := s.imageSet.open(); err != nil {
		return err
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
		if err := sandbox.OnThread(func() error { return s.create(n) }); err != nil {
			return fmt.Errorf("create %s: %w", n.Name, err)
		}
	}
	if setMark(s.nodes[0].mark) != nil {
		warn("kill and pause miss a process that leaves its node's namespaces and its parent. " +
			"Remove the limit of file locks (ulimit -x)")
	}
	names, err := s.serveNames()
	if err != nil {
		return fmt.Errorf("start the name server: %w", err)
	}
	if s.network, err = newNetwork(s.nodes, names, s.Seed, captures); err != nil {
		return err
	}
	go s.network.run()
	if err := s.launchHosts(); err != nil {
		return err
	}
	later := slices.DeleteFunc(slices.Clone(s.Actions), func(a Action) bool { return a.After == 0 })
	for _, a := range s.Actions {
		if a.After == 0 {
			if err := s.perform(a); err != nil {
				return err
			}
		}
	}
	if err := s.publish(); err != nil {
		return err
	}
	go s.serve(outside)
	for _, n := range s.nodes {
		go s.serve(n.control)
	}
	if err := s.startPrograms(s.nodes, true); err != nil {
		return err
	}
	s.journal.event("lab %s is ready, with seed %d", s.Name, s.Seed)
	s.schedule.add(later, s.performLate)
	return nil
}

// dismantle does at once what the end of this process would do in turn. The kernel takes some 30 ms to remove each interface.
func (s *server) dismantle() {
	if os.Getpid() == 1 {
		_ = unix.Kill(-1, unix.SIGKILL) // all other processes of the PID namespace, if any
	}
	var closing sync.WaitGroup
	for _, n := range s.network.nodes {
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
	if s.Dir != "" { // a PID file that an earlier lab has left must not name a living process
		_ = os.WriteFile("/proc/sys/kernel/ns_last_pid", fmt.Append(nil, 1000+rand.IntN(30000)), 0) // not every kernel has it
	}
	if cwd, _ := os.Getwd(); privateDirs[cwd] != 0 && slices.ContainsFunc(s.nodes, func(n *node) bool { return n.Private && n.image == nil }) {
		warn("private nodes have their own %s, and do not see the files of the working directory. Start in another one", cwd)
	}
	if err := sandbox.Cover("/etc/hosts", hostsFile(s.nodes)); err != nil {
		return err
	}
	if !s.Privileged {
		if err := sandbox.CoverPodman("podman cannot run in a lab. To make a node of an image, give the node \"image: NAME\" in the topology file."); err != nil {
			return err
		}
	}
	return sandbox.ResolveWith(resolvConf())
}
