package lab

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/peercred"
	"weave.example/weave/runtime/sandbox"
)

// A Client controls a running lab of this user.
type Client struct {
	Lab string // its name; "" selects the only one
}

// Do performs or schedules an action.
func (c Client) Do(a Action) error {
	_, _, err := c.call(request{Action: &a})
	return err
}

// Logs copies the output of nodes' programs to w, and the timeline if timeline is set. Without either it copies all. With follow it goes
// on until the lab or ctx ends.
func (c Client) Logs(ctx context.Context, w io.Writer, nodes []string, timeline, follow bool) error {
	names := []string{}
	for _, list := range nodes {
		names = slices.AppendSeq(names, expand(list))
	}
	var process *os.File
	if follow {
		_, files, err := c.call(request{Watch: true})
		if err != nil {
			return err
		}
		process = files[0]
		defer process.Close()
	}
	_, files, err := c.call(request{Logs: &names})
	if err != nil {
		return err
	}
	defer files[0].Close()
	if timeline {
		names = append(names, timelineName)
	}
	for offset := int64(0); ; follow = ctx.Err() == nil && !endsSoon(process) {
		if offset, err = copyJournal(w, files[0], offset, names); err != nil || !follow {
			return err
		}
	}
}

// Stop ends the lab, and waits until its processes have ended and its name and ports are free. It returns an error if a crash or a
// scheduled fault has failed the lab.
func (c Client) Stop(ctx context.Context) error {
	_, files, err := c.call(request{Watch: true})
	if err != nil {
		return err
	}
	defer files[0].Close()
	out, _, err := c.call(request{Stop: true})
	if out.Lab == "" { // the lab has not answered
		return err
	}
	for ctx.Err() == nil && !endsSoon(files[0]) {
	}
	return cmp.Or(err, ctx.Err())
}

// endsSoon reports whether the process of a pidfd ends within 50 ms.
func endsSoon(process *os.File) bool {
	n, _ := unix.Poll([]unix.PollFd{{Fd: int32(process.Fd()), Events: unix.POLLIN}}, 50) // only EINTR is possible
	return n > 0
}

// Status returns the state of all nodes and links.
func (c Client) Status() (*Status, error) {
	out, _, err := c.call(request{Status: true})
	return out.Status, err
}

// ExecVerb is the hidden command that calls Joined.
const ExecVerb = "lab-exec"

// Exec runs a command in a node and returns its exit code. Inside the lab the command replaces this process, so that the caller can signal
// it directly. Outside, it must be a descendant, because no process can move into another PID namespace. In an image, the command runs
// as the image's user unless root is set.
func (c Client) Exec(node string, root bool, command []string) (int, error) {
	out, files, err := c.call(request{Enter: &node, Root: root})
	if err != nil {
		return 0, err
	}
	p, user, pid := out.Place, files[0], files[1]
	if p.namespaces = files[2:]; sandbox.Within(user, "user") && sandbox.Within(pid, "pid") {
		return 0, p.do(func() error { return sandbox.Exec(command, p.environment()) })
	}
	child, err := sandbox.Join(append([]string{ExecVerb, out.Lab, node, strconv.FormatBool(root)}, command...), 0, user)
	if err != nil {
		return 0, err
	}
	return child.Wait(), nil
}

// Joined continues Exec in the lab's user namespace. Its arguments are the lab and those of Exec.
func Joined(args []string) (int, error) {
	parent, err := sandbox.Inner()
	if err != nil {
		return 0, err
	}
	out, files, err := Client{args[0]}.call(request{Enter: &args[1], Root: args[2] == "true"})
	if err != nil {
		return 0, err
	}
	out.Place.namespaces = files[1:]
	return parent.Supervise(out.Place.spawner(args[3:], os.ProcAttr{}))
}

// call sends a request. The files in the reply are closed when the process executes a program.
func (c Client) call(req request) (out reply, files []*os.File, err error) {
	conn, err := c.dial()
	if err != nil {
		return out, nil, err
	}
	defer conn.Close()
	ended := func(err error) error { return fmt.Errorf("the lab has ended: %w", err) }
	if err := json.NewEncoder(conn).Encode(req); err != nil {
		return out, nil, ended(err)
	}
	oob := make([]byte, unix.CmsgSpace(4*(2+len(namespaceKinds))))
	_, n, flags, _, err := conn.ReadMsgUnix([]byte{0}, oob)
	if err != nil {
		return out, nil, ended(err)
	}
	messages, _ := unix.ParseSocketControlMessage(oob[:n]) // the kernel wrote them
	for _, m := range messages {
		fds, _ := unix.ParseUnixRights(&m)
		for _, fd := range fds {
			files = append(files, os.NewFile(uintptr(fd), "namespace"))
		}
	}
	switch err := json.NewDecoder(conn).Decode(&out); {
	case err != nil:
		return out, nil, ended(err)
	case out.Error != "":
		return out, nil, errors.New(out.Error)
	case flags&unix.MSG_CTRUNC != 0:
		return out, nil, errors.New("cannot receive the lab's files: raise the limit of open files (ulimit -n)")
	}
	return out, files, nil
}

// dial connects to the lab. A node's network namespace has only its own lab's socket.
func (c Client) dial() (*net.UnixConn, error) {
	table, err := os.ReadFile("/proc/net/unix")
	if err != nil {
		return nil, fmt.Errorf("look for labs: %w", err)
	}
	labs := map[string]*net.UnixConn{}
	for socket := range strings.FieldsSeq(string(table)) {
		name := path.Base(socket)
		if !strings.HasPrefix(socket, socketPrefix) || labs[name] != nil || c.Lab != "" && name != c.Lab {
			continue
		}
		conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket})
		switch {
		case err != nil:
		case peercred.SameUser(conn):
			labs[name] = conn
		default:
			conn.Close()
		}
	}
	names := slices.Sorted(maps.Keys(labs))
	switch {
	case len(names) == 1:
		return labs[names[0]], nil
	case len(names) == 0 && c.Lab != "":
		return nil, fmt.Errorf("no lab named %s is running for this user: check --name and %s", c.Lab, EnvLab)
	case len(names) == 0:
		return nil, errors.New("no lab is running for this user: 'weave lab --nodes 3' starts one")
	}
	for _, conn := range labs {
		conn.Close()
	}
	return nil, fmt.Errorf("several labs are running: choose one of %s with --name or %s", strings.Join(names, ", "), EnvLab)
}
