package rootless

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	childFD      = 3       // the child's end of the socket pair
	programFD    = 4       // the child's descriptor of the program
	replyLimit   = 1 << 20 // bytes
	maxFiles     = 253     // SCM_MAX_FD, see unix(7)
	childTimeout = 20 * time.Second

	codeUnrunnable = 126 // the exit code of nsenter if it cannot execute the program
)

// Run starts this program with args in the user and network namespaces of process pid, and sends it a request. It returns the reply and
// the files that came with it, which the caller must close. An error contains what the child wrote to stderr.
func Run(ctx context.Context, pid int, args []string, request []byte) (reply []byte, files []*os.File, err error) {
	ctx, cancel := context.WithTimeout(ctx, childTimeout)
	defer cancel()
	flags, err := credentials(pid)
	if err != nil {
		return nil, nil, err
	}
	// The child executes a descriptor. It may become a user who cannot enter the program's directory.
	program, err := os.OpenFile("/proc/self/exe", unix.O_PATH, 0)
	if err != nil {
		return nil, nil, err
	}
	defer program.Close()
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("socketpair: %w", err)
	}
	parentEnd, childEnd := os.NewFile(uintptr(pair[0]), "child"), os.NewFile(uintptr(pair[1]), "parent")
	defer parentEnd.Close()
	command := []string{"--", "/proc/self/fd/" + strconv.Itoa(programFD)}
	cmd := exec.CommandContext(ctx, "nsenter", slices.Concat([]string{"-t", strconv.Itoa(pid), "-U", "-n"}, flags, command, args)...)
	var stderr bytes.Buffer
	cmd.Stderr, cmd.ExtraFiles = &stderr, []*os.File{childEnd, program}
	cmd.Stdin = bytes.NewReader(request) // it may exceed a message of the socket
	err = cmd.Start()
	childEnd.Close()
	if errors.Is(err, exec.ErrNotFound) {
		return nil, nil, fmt.Errorf("%w: install util-linux, which has nsenter", err)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("enter the container: %w", err)
	}
	reply, files, err = receive(pair[0])
	if waited := cmd.Wait(); waited != nil || err != nil {
		CloseAll(files)
		if info, err := program.Stat(); err == nil && info.Mode()&0o001 == 0 && cmd.ProcessState.ExitCode() == codeUnrunnable {
			path, _ := os.Executable() // /proc/self/exe has just been opened
			return nil, nil, fmt.Errorf("the container's root is another user, who may not execute weave: allow that with 'chmod a+x %s'", path)
		}
		return nil, nil, failed(ctx, stderr.String(), waited, err)
	}
	return reply, files, nil
}

// CloseAll closes files that came with a reply.
func CloseAll(files []*os.File) {
	for _, f := range files {
		f.Close()
	}
}

// Descriptors returns the descriptors of files, which stay non-blocking. They are valid until the files are closed.
func Descriptors(files []*os.File) (fds []int) {
	for _, f := range files {
		if raw, err := f.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { fds = append(fds, int(fd)) })
		}
	}
	return fds
}

// failed returns the most helpful error for a child that gave no reply.
func failed(ctx context.Context, stderr string, errs ...error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if stderr = strings.TrimSpace(stderr); stderr != "" {
		return errors.New(stderr)
	}
	return fmt.Errorf("enter the container: %w", errors.Join(errs...))
}

// credentials returns the nsenter flags that give a child rights in the namespaces of a process. If the user is root there, the child keeps
// its credentials, because setting groups is often forbidden (user_namespaces(7)). Otherwise it must become root there, or it would lose
// its capabilities at exec.
func credentials(pid int) ([]string, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/uid_map", pid))
	if err != nil {
		return nil, fmt.Errorf("read the container's user mapping: %w", err)
	}
	if f := strings.Fields(string(text)); len(f) >= 3 && f[0] == "0" && f[1] == strconv.Itoa(os.Getuid()) {
		return []string{"--preserve-credentials"}, nil
	}
	return []string{"-S", "0", "-G", "0"}, nil
}

// receive reads one message and the descriptors that came with it.
func receive(fd int) ([]byte, []*os.File, error) {
	body, oob := make([]byte, replyLimit), make([]byte, unix.CmsgSpace(4*maxFiles))
	n, oobn, _, _, err := unix.Recvmsg(fd, body, oob, unix.MSG_CMSG_CLOEXEC)
	if err != nil {
		return nil, nil, fmt.Errorf("receive: %w", err)
	}
	if n == 0 {
		return nil, nil, io.ErrUnexpectedEOF
	}
	return body[:n], Files(oob[:oobn]), nil
}

// Files returns the files that came with a message.
func Files(oob []byte) (files []*os.File) {
	messages, _ := unix.ParseSocketControlMessage(oob) // the kernel has encoded them
	for _, m := range messages {
		fds, _ := unix.ParseUnixRights(&m) // other kinds of message have none
		for _, fd := range fds {
			files = append(files, os.NewFile(uintptr(fd), "received"))
		}
	}
	return files
}

// ReadRequest returns the request of Run. The child calls it first.
func ReadRequest() ([]byte, error) {
	if _, err := unix.Getsockname(childFD); err != nil {
		return nil, fmt.Errorf("read the request: %w (this command is internal to weave)", err)
	}
	return io.ReadAll(os.Stdin)
}

// Reply sends the child's reply and descriptors to Run.
func Reply(reply []byte, fds ...int) error {
	var rights []byte
	if len(fds) > 0 {
		rights = unix.UnixRights(fds...)
	}
	if err := unix.Sendmsg(childFD, reply, rights, nil, unix.MSG_NOSIGNAL); err != nil {
		return fmt.Errorf("send the reply: %w", err)
	}
	return nil
}
