package lab

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/peercred"
)

// A connection carries one request and its reply, both as JSON. One byte precedes the reply, and carries its descriptors.

// A request has at most one of its first six fields set.
type request struct {
	Action *Action
	Enter  *string   // a node's name
	Logs   *[]string // names of nodes; the reply's descriptor is the journal
	Status bool
	Watch  bool // the reply's descriptor is a pidfd, which is readable once the lab has ended
	Stop   bool // the reply's error is the lab's verdict

	Root bool // with Enter: ignore the user of the node's image
}

type reply struct {
	Lab    string
	Error  string
	Status *Status
	Place  place // its descriptors are the user and PID namespaces, and then those of the node
}

const socketPrefix = "@weave-lab/"

func socketName(uid int, lab string) string { return fmt.Sprintf("%s%d/%s", socketPrefix, uid, lab) }

// serve answers the requests of the lab's owner.
func (s *server) serve(l net.Listener) {
	for {
		conn, err := l.Accept()
		switch {
		case err != nil: // too many open files
			time.Sleep(50 * time.Millisecond)
		case peercred.SameUser(conn): // an abstract socket has no permissions
			go s.answer(conn.(*net.UnixConn))
		default:
			conn.Close()
		}
	}
}

func (s *server) answer(conn *net.UnixConn) {
	defer conn.Close()
	var req request
	if json.NewDecoder(conn).Decode(&req) != nil {
		return
	}
	out := reply{Lab: s.Name}
	var err error
	var fds []int
	switch {
	case req.Action != nil:
		err = s.request(*req.Action)
	case req.Logs != nil:
		fds, err = s.logs(*req.Logs)
	case req.Enter != nil:
		out.Place, fds, err = s.enter(*req.Enter, req.Root)
	case req.Status:
		out.Status = s.status()
	case req.Watch:
		var fd int
		if fd, err = unix.PidfdOpen(unix.Getpid(), 0); err != nil {
			err = fmt.Errorf("pidfd_open: %w: this command needs Linux 5.3", err)
			break
		}
		defer unix.Close(fd)
		fds = []int{fd}
	case req.Stop:
		s.journal.event("stop")
		err = s.verdict()
		if !s.stopped.Swap(true) {
			defer s.stop() // after the reply
		}
	default:
		err = errors.New("the lab was started by another version of weave: use that one")
	}
	if err != nil {
		out.Error = err.Error()
	}
	if _, _, err := conn.WriteMsgUnix([]byte{0}, unix.UnixRights(fds...), nil); err == nil {
		_ = json.NewEncoder(conn).Encode(out) // the client may be gone
	}
}

func (s *server) logs(names []string) (fds []int, err error) {
	for _, name := range names {
		if _, err := findNodes(s.all(), name); err != nil {
			return nil, err
		}
		if !s.Setups[name].hasProgram() {
			return nil, fmt.Errorf("%s has no log, because the topology file gives it no command: 'weave lab exec' prints a program's output itself", name)
		}
	}
	s.journal.settle()
	return []int{int(s.journal.all.Fd())}, nil
}

func (s *server) enter(name string, root bool) (p place, fds []int, err error) {
	group, err := findNodes(s.all(), name)
	if err != nil {
		return p, nil, err
	}
	if len(group) > 1 {
		return p, nil, errors.New("a command runs in one node: repeat 'weave lab exec' for each")
	}
	n := s.nodes[group[0]]
	s.processes.Lock()
	defer s.processes.Unlock()
	if n.paused {
		return p, nil, n.pausedError()
	}
	for _, f := range append(s.shared[:], n.namespaces...) {
		fds = append(fds, int(f.Fd()))
	}
	switch p = s.place(n); {
	case root && p.Image == nil:
		return p, nil, fmt.Errorf("--root replaces the user of an image, and %s has none: leave it out", n.Name)
	case root:
		p.Image = &imageUser{Dir: p.Image.Dir}
	}
	return p, fds, nil
}
