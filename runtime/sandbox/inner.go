package sandbox

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/thread"
)

// Exit codes, as shells use them.
const (
	codeFailed     = 1
	codeUnrunnable = 126
	codeNotFound   = 127
	codeSignal     = 128 // plus the signal's number
)

// echoWindow is how far apart the outer and the inner process may see one signal that was sent to both.
const echoWindow = 100 * time.Millisecond

// A Parent is the outer process, as the inner process sees it.
type Parent struct {
	Conn *os.File // the other end of Child.Conn

	caught  chan os.Signal      // sent to this process
	relayed chan syscall.Signal // sent to the outer process; SIGKILL if it has died

	mu       sync.Mutex       // held while a child starts or is reaped
	children map[int]chan int // by PID; each gets its exit code
}

// Inner connects the inner process to the outer one. It must be called before any other process is started. From then on the Parent
// reaps all children, as the first process of a PID namespace must, so only Start and Supervise can wait for one.
func Inner() (*Parent, error) {
	var conn, relay, namespaces int
	if _, err := fmt.Sscanf(os.Getenv(envLinks), "%d,%d,%d", &conn, &relay, &namespaces); err != nil {
		return nil, errors.New("this command is internal to weave")
	}
	if namespaces&unix.CLONE_NEWNS != 0 { // the machine's later mounts still appear, as an automounter needs
		if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
			return nil, fmt.Errorf("keep mounts from the machine: %w", err)
		}
	}
	os.Unsetenv(envLinks)
	unix.CloseOnExec(conn)
	unix.CloseOnExec(relay)
	p := &Parent{Conn: os.NewFile(uintptr(conn), "outer"), caught: catchSignals(), relayed: make(chan syscall.Signal, 16), children: map[int]chan int{}}
	ended := make(chan os.Signal, 1)
	signal.Notify(ended, unix.SIGCHLD)
	go func() {
		for range ended {
			p.reap()
		}
	}()
	go func() {
		signals, b := os.NewFile(uintptr(relay), "signals"), []byte{0}
		for {
			if _, err := signals.Read(b); err != nil {
				p.relayed <- unix.SIGKILL
				return
			}
			p.relayed <- syscall.Signal(b[0])
		}
	}()
	return p, nil
}

// reap collects the children that have ended.
func (p *Parent) reap() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		var status unix.WaitStatus
		pid, _ := unix.Wait4(-1, &status, unix.WNOHANG, nil) // it fails only without children
		if pid <= 0 {
			return
		}
		if ended := p.children[pid]; ended != nil {
			ended <- exitCode(status)
			delete(p.children, pid)
		}
	}
}

// Start calls spawn, and returns its process with a channel for the exit code. Calls of spawn do not overlap.
func (p *Parent) Start(spawn func() (*os.Process, error)) (*os.Process, <-chan int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	child, err := spawn()
	if err != nil {
		return nil, nil, err
	}
	p.children[child.Pid] = make(chan int, 1)
	return child, p.children[child.Pid], nil
}

// Interruptible calls f in a goroutine and returns its error. If a signal arrives first, or the outer process dies, it returns a
// *ProgramError at once. The caller must then exit.
func (p *Parent) Interruptible(f func() error) error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	var sig os.Signal
	select {
	case err := <-done:
		return err
	case sig = <-p.caught:
	case sig = <-p.relayed:
	}
	return &ProgramError{codeSignal + int(sig.(syscall.Signal)), "interrupted"}
}

// Relay acts as if the outer process had received a signal.
func (p *Parent) Relay(sig syscall.Signal) { p.relayed <- sig }

// Idle waits for a signal or for the death of the outer process. It is Supervise for an inner process without a program.
func (p *Parent) Idle() {
	select {
	case <-p.caught:
	case <-p.relayed:
	}
}

// Supervise calls spawn, passes signals on to its process until that has ended, and returns its exit code.
//
// A terminal sends its signals to the whole process group, which includes the child. Programs such as pytest give up their clean-up on
// a second SIGINT, so a signal that reached this process too is not passed on.
func (p *Parent) Supervise(spawn func() (*os.Process, error)) (int, error) {
	child, ended, err := p.Start(spawn)
	if err != nil {
		return 0, err
	}
	late := make(chan syscall.Signal, 16)
	for len(p.caught) > 0 { // these came before the child existed
		_ = child.Signal(<-p.caught)
	}
	seen := map[os.Signal]time.Time{}
	for {
		var pass os.Signal
		select {
		case code := <-ended:
			return code, nil
		case sig := <-p.caught:
			if seen[sig] = time.Now(); !fromKeyboard(sig) {
				pass = sig
			}
		case sig := <-p.relayed:
			if fromKeyboard(sig) {
				time.AfterFunc(echoWindow/2, func() { late <- sig })
			} else if time.Since(seen[sig]) > echoWindow {
				pass = sig
			}
		case sig := <-late:
			if time.Since(seen[sig]) > echoWindow*2 {
				pass = sig
			}
		}
		if pass != nil {
			_ = child.Signal(pass) // it may have just ended
		}
	}
}

func fromKeyboard(sig os.Signal) bool { return sig == unix.SIGINT || sig == unix.SIGQUIT }

// OnThread is like thread.Run, but f may also change the working directory and the umask.
func OnThread(f func() error) error {
	return thread.Run(func() error {
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			return os.NewSyscallError("unshare", err)
		}
		return f()
	})
}
