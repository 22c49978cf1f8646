package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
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
}

// Inner connects the inner process to the outer one. It must be called before any other process is started.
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
	p := &Parent{Conn: os.NewFile(uintptr(conn), "outer"), caught: catchSignals(), relayed: make(chan syscall.Signal, 16)}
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

// Idle waits for a signal or for the death of the outer process. It is Supervise for an inner process without a program.
func (p *Parent) Idle() {
	signal.Ignore(unix.SIGCHLD) // the kernel then reaps children
	select {
	case <-p.caught:
	case <-p.relayed:
	}
}

// Supervise passes signals on to a child process until it has ended, and returns its exit code. It reaps all other children too, as the
// first process of a PID namespace must.
//
// A terminal sends its signals to the whole process group, which includes the child. Programs such as pytest give up their clean-up on
// a second SIGINT, so a signal that reached this process too is not passed on.
func (p *Parent) Supervise(child *os.Process) int {
	ended, late := make(chan int, 1), make(chan syscall.Signal, 16)
	go func() { ended <- waitFor(child.Pid, -1) }()
	for len(p.caught) > 0 { // these came before the child existed
		_ = child.Signal(<-p.caught)
	}
	seen := map[os.Signal]time.Time{}
	for {
		var pass os.Signal
		select {
		case code := <-ended:
			return code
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

// OnThread runs f on a thread of its own, which ends with f. f may therefore change the thread's namespaces, working directory and
// capabilities. The main thread must be locked by another goroutine, because Go never ends it.
func OnThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			done <- os.NewSyscallError("unshare", err)
			return
		}
		done <- f()
	}()
	return <-done
}

// A ProgramError reports that a program could not be started.
type ProgramError struct {
	Code int // the exit code that a shell would report
	text string
}

func (e *ProgramError) Error() string { return e.text }

// Spawn starts a program as a child of the calling thread, with the standard streams of this process. attr may be nil.
func Spawn(args, env []string, attr *syscall.SysProcAttr) (child *os.Process, err error) {
	err = withProgram(args[0], func(path string) (err error) {
		child, err = os.StartProcess(path, args, &os.ProcAttr{Env: env, Files: []*os.File{os.Stdin, os.Stdout, os.Stderr}, Sys: attr})
		return err
	})
	return child, err
}

// Exec replaces this process with a program, which gets the namespaces of the calling thread.
func Exec(args, env []string) error {
	return withProgram(args[0], func(path string) error { return syscall.Exec(path, args, env) })
}

// Find returns a *ProgramError if there is no program of that name.
func Find(name string) error { return withProgram(name, func(string) error { return nil }) }

// withProgram looks a program up as a shell does, and calls start with its path. It returns nil or a *ProgramError.
func withProgram(name string, start func(path string) error) error {
	path, err := exec.LookPath(name)
	found := err == nil || errors.Is(err, exec.ErrDot) // the user put a relative directory into PATH
	if found {
		err = start(path)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, exec.ErrNotFound):
		return &ProgramError{codeNotFound, name + ": command not found; check PATH, or give a path such as ./" + name}
	case errors.Is(err, fs.ErrNotExist) && found:
		return &ProgramError{codeNotFound, name + ": its interpreter does not exist; check the file's first line"}
	case errors.Is(err, fs.ErrNotExist):
		return &ProgramError{codeNotFound, name + ": no such file"}
	case errors.Is(err, unix.EACCES):
		return &ProgramError{codeUnrunnable, name + ": permission denied; make it executable with chmod +x"}
	case errors.Is(err, unix.ENOEXEC):
		return &ProgramError{codeUnrunnable, name + ": not a program for this machine; a script needs a first line such as #!/bin/sh"}
	}
	return &ProgramError{codeUnrunnable, err.Error()}
}
