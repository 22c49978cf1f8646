package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/wait"
)

const (
	readyPoll    = 100 * time.Millisecond
	readyAttempt = 10 * time.Second // a cut can make an attempt hang
	reapTime     = time.Second      // bounds the wait for the exit code of a killed program, which may have moved to another node
)

// outliveSignals precedes a node's script. The shell then waits for its program to handle a signal, and exits with the program's code.
const outliveSignals = "trap : HUP INT QUIT TERM USR1 USR2; "

// States of a node's program.
const (
	starting = "starting"
	running  = "running" // and ready
	exited   = "exited"
)

// A run is one start of a node's program.
type run struct {
	ctx       context.Context // ends when the run can no longer become ready
	cancel    context.CancelCauseFunc
	ended     chan struct{} // closed once code is set and the timeline has the exit
	code      int
	ready     chan struct{}
	signalled atomic.Pointer[signalled] // the last signal of a fault that can end it
	crashed   atomic.Bool               // it has failed without a fault
	mu        sync.Mutex                // orders fail and becomeReady, so that one of their callers reports a failure
}

// fail keeps the run from becoming ready. It reports whether it already was.
func (r *run) fail(cause error) (wasReady bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cancel(cause)
	return closed(r.ready)
}

// becomeReady marks the run as ready and returns true, unless it has failed.
func (r *run) becomeReady() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ctx.Err() == nil {
		close(r.ready)
	}
	return closed(r.ready)
}

type signalled struct {
	sig unix.Signal
	at  time.Time
}

// reloadSignals lists the signals that ask a server to go on.
var reloadSignals = []unix.Signal{unix.SIGHUP, unix.SIGUSR1, unix.SIGUSR2, unix.SIGWINCH}

// faulted reports whether a fault may be why the run ends now with a code. A program that has outlived a signal for long ends for another
// reason. So does one that has caught a request to reload.
func (r *run) faulted(code int, now time.Time) bool {
	last := r.signalled.Load()
	return last != nil && now.Sub(last.at) <= signalTimeout+reapTime && (code == codeSignal+int(last.sig) || !slices.Contains(reloadSignals, last.sig))
}

func closed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// state returns the state of the run, and its exit code if it has one.
func (r *run) state() (state string, code *int) {
	switch {
	case r == nil:
		return "", nil
	case closed(r.ended):
		return exited, &r.code
	case closed(r.ready):
		return running, nil
	}
	return starting, nil
}

// signal performs an action on processes.
func (s *server) signal(text string, req Signal) error {
	group, err := s.targets(req)
	if err != nil {
		return err
	}
	var nodes []*node
	for _, i := range group {
		nodes = append(nodes, s.nodes[i])
	}
	if err := s.send(text, nodes, req.Signal); err != nil || !req.Restart {
		return err
	}
	if req.Signal != unix.SIGKILL {
		var note string
		if !s.awaitEnd(nodes) {
			note = fmt.Sprintf("kill %s, %v after the signal", req.Nodes, signalTimeout)
		}
		if err := s.send(note, nodes, unix.SIGKILL); err != nil {
			return err
		}
	}
	for _, n := range nodes {
		if n.Host {
			if err := s.launch(n); err != nil {
				return err
			}
		}
	}
	return s.startPrograms(nodes, !req.NoWait)
}

// send sends a signal to the processes of nodes. It notes text in the timeline, unless that is empty.
func (s *server) send(text string, nodes []*node, sig unix.Signal) error {
	s.processes.Lock()
	defer s.processes.Unlock()
	uncaught := sig == unix.SIGKILL || sig == unix.SIGSTOP || sig == unix.SIGCONT
	if i := slices.IndexFunc(nodes, func(n *node) bool { return n.paused }); i >= 0 && !uncaught {
		return nodes[i].pausedError()
	}
	if text != "" {
		s.journal.event("%s", text)
	}
	for _, n := range nodes {
		if n.paused = sig == unix.SIGSTOP; n.run != nil && !n.paused && sig != unix.SIGCONT {
			n.run.signalled.Store(&signalled{sig, time.Now()})
		}
	}
	err := s.signalAll(nodes, sig)
	for _, n := range nodes {
		if sig == unix.SIGKILL && n.run != nil {
			n.run.cancel(errors.New("was killed before it was ready"))
			select {
			case <-n.run.ended:
			case <-time.After(reapTime):
			}
		}
	}
	return err
}

// startPrograms starts the programs of those nodes that have one. If wait is set, it waits until all are ready: a cluster's members often are
// ready only together.
func (s *server) startPrograms(nodes []*node, wait bool) error {
	failures, count := make(chan error, len(nodes)), 0
	for _, n := range nodes {
		if !n.hasProgram() {
			continue
		}
		r, err := s.startProgram(n)
		if err != nil {
			return fmt.Errorf("start the program of %s: %v", n.Name, err) // not a sandbox.ProgramError, which stands for the lab's command
		}
		count++
		go func() {
			err := s.awaitReady(n, r)
			switch failures <- err; {
			case err == nil || wait:
			case r.crashed.Load():
				s.warnOfCrash(err.Error())
			case r.ctx.Err() == nil: // no crash: a cut may keep it from getting ready
				warn("%v", err)
			}
		}()
	}
	for ; wait && count > 0; count-- {
		if err := <-failures; err != nil {
			return err
		}
	}
	return nil
}

func (s *server) startProgram(n *node) (*run, error) {
	s.processes.Lock()
	defer s.processes.Unlock()
	line := n.Command.Args
	if n.Command.Script != "" {
		line = append(n.Command.shell(), outliveSignals+n.Command.Script)
	} else if n.image != nil {
		if line == nil {
			line = n.image.Cmd
		}
		if line = slices.Concat(n.image.Entrypoint, line); len(line) == 0 {
			return nil, errors.New("the image has no command: give the node one")
		}
	}
	s.journal.event("%s starts", n.Name)
	child, ended, err := s.spawn(n, line, n.output)
	if err != nil {
		return nil, err
	}
	_ = child.Release() // signals go to all processes of a node
	r := &run{ended: make(chan struct{}), ready: make(chan struct{})}
	r.ctx, r.cancel = context.WithCancelCause(context.Background())
	if n.run = r; n.Ready.IsZero() {
		close(r.ready)
	}
	go func() {
		r.code = <-ended
		s.journal.event("%s exited with code %d", n.Name, r.code)
		defer close(r.ended)
		if r.code == 0 { // it may have left a daemon behind
			return
		}
		how := fmt.Sprintf("exited with code %d", r.code)
		if !r.faulted(r.code, time.Now()) {
			r.crashed.Store(true)
			n.crash.CompareAndSwap(nil, &how)
		}
		if wasReady := r.fail(errors.New(how + " before it was ready")); wasReady && r.crashed.Load() {
			s.warnOfCrash(n.Name + " " + how + s.lastWords(n))
		}
	}()
	return r, nil
}

// spawn starts a command in a node, apart from the terminal.
func (s *server) spawn(n *node, command []string, output *os.File) (*os.Process, <-chan int, error) {
	nothing, err := os.Open(os.DevNull)
	if err != nil {
		return nil, nil, err
	}
	defer nothing.Close()
	attr := os.ProcAttr{Files: []*os.File{nothing, output, output}, Sys: &syscall.SysProcAttr{Setsid: true}}
	start := s.place(n).spawner(command, attr)
	child, ended, err := s.parent.Start(func() (*os.Process, error) {
		// Under nohup the command would inherit that SIGHUP is ignored, and miss a fault that sends it. Exec resets only a caught signal.
		if signal.Ignored(unix.SIGHUP) {
			signal.Notify(make(chan os.Signal, 1), unix.SIGHUP)
			defer signal.Ignore(unix.SIGHUP)
		}
		return start()
	})
	if err != nil && command[0] == shell {
		err = fmt.Errorf("%w; without a shell, write the command as a list: [program, argument]", err)
	}
	return child, ended, err
}

// output runs a command in a node, and returns its output and exit code. It kills the command's process group when ctx ends.
func (s *server) output(ctx context.Context, n *node, command []string) (string, int, error) {
	file, err := unnamedFile()
	if err != nil {
		return "", 0, err
	}
	defer file.Close()
	s.processes.Lock()
	if n.paused {
		s.processes.Unlock()
		return n.pausedError().Error(), 1, nil
	}
	child, ended, err := s.spawn(n, command, file)
	s.processes.Unlock()
	if err != nil {
		return "", 0, err
	}
	pid := child.Pid
	_ = child.Release()
	stop := context.AfterFunc(ctx, func() { _ = unix.Kill(-pid, unix.SIGKILL) }) // it may have just ended
	code := <-ended
	stop()
	text, err := io.ReadAll(io.NewSectionReader(file, 0, maxLine))
	return strings.TrimSpace(string(text)), code, err
}

// awaitReady repeats a node's command Ready until it succeeds.
func (s *server) awaitReady(n *node, r *run) error {
	if n.Ready.IsZero() {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(r.ctx, n.Timeout, fmt.Errorf("is not ready after %v", n.Timeout))
	defer cancel()
	var said string
	result := "did not end"
	for ctx.Err() == nil {
		attempt, done := context.WithTimeout(ctx, readyAttempt)
		out, code, err := s.output(attempt, n, n.Ready.Line())
		if attempt.Err() == nil {
			result = fmt.Sprintf("exited with code %d", code)
		}
		done()
		switch {
		case err != nil:
			return fmt.Errorf("ask whether %s is ready: %v", n.Name, err)
		case code == 0 && r.becomeReady():
			s.journal.event("%s is ready", n.Name)
			return nil
		}
		said = cmp.Or(out, said)
		wait.Sleep(ctx, readyPoll)
	}
	s.journal.event("%s %v", n.Name, context.Cause(ctx))
	var advice string
	if r.ctx.Err() == nil {
		advice = fmt.Sprintf(": %q %s; correct it, or raise the timeout", cmp.Or(n.Ready.Script, strings.Join(n.Ready.Args, " ")), result)
	}
	return fmt.Errorf("%s %w%s%s%s", n.Name, context.Cause(ctx), advice, quoted("The check printed", said), s.lastWords(n))
}

// lastWords returns the end of a node's log, to follow the report of its failure.
func (s *server) lastWords(n *node) string {
	text := quoted("Its log ends with", s.journal.tail(n.Name))
	if n.image != nil && len(n.image.Entrypoint) > 0 && n.Command.Script != "" {
		text += "\nIts command is a script, which replaces the image's entry point. Write it as a list to keep that: [program, argument]"
	}
	return text
}

// quoted returns the last lines of a text under a heading, or "" if there is no text.
func quoted(heading, text string) string {
	if text = strings.TrimSpace(text); text == "" {
		return ""
	}
	lines := strings.Split(text, "\n")
	return "\n" + heading + ":\n  " + strings.Join(lines[max(0, len(lines)-15):], "\n  ")
}
