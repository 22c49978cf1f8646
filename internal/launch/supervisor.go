package launch

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/resident"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime/sandbox"
)

// Messages on the link between the launch command and the supervisor, one per line. In the unit the daemon takes the
// supervisor's part.
const (
	msgReady    = "ready"    // launch → supervisor: the daemon answered, so restart it from now on
	msgWatching = "watching" // supervisor → launch: acknowledges msgReady
	msgLocked   = "locked"   // supervisor → launch: another supervisor or daemon holds the lock
	msgDied     = "died"     // supervisor → launch: the daemon ended before it was ready; the reason follows, then the supervisor exits
)

const (
	linkFD     = 3
	stopGrace  = 10 * time.Second // from SIGTERM to SIGKILL
	firstDelay = 100 * time.Millisecond
	longDelay  = 30 * time.Second
	steadyTime = 10 * time.Second // a daemon that ran this long resets the back-off
)

// supervisor keeps one daemon running.
//
//	            ready                     died
//	starting ──────────► watching ──────────────────► waiting (back-off)
//	    │                   │  ▲                          │
//	    │ died, link cut    │  └──────────────────────────┘ started
//	    ▼                   ▼ exit 0, SIGTERM, or died with noRestart
//	   end ◄────────────── end
type supervisor struct {
	// command returns the process to run. again is true for every restart.
	command   func(again bool) *exec.Cmd
	ready     <-chan struct{} // closed when the launch has succeeded
	noRestart bool
	log       *slog.Logger
	// now and after are the clock.
	now   func() time.Time
	after func(time.Duration) <-chan time.Time
}

// supervise runs the supervisor process.
func (h *Host) supervise(opts Options) error {
	link := os.NewFile(linkFD, "link")
	if link == nil {
		return errors.New("supervisor: started by hand: use 'weave launch'")
	}
	syscall.CloseOnExec(linkFD)
	defer link.Close()
	err := h.superviseWith(opts, link)
	h.tellEnd(link, err)
	return err
}

// tellEnd tells the launch command why it has no daemon. After the launch has returned, the message has no reader.
func (h *Host) tellEnd(link io.Writer, err error) {
	switch {
	case errors.Is(err, errLocked):
		_, _ = io.WriteString(link, msgLocked+"\n")
	case err != nil:
		_, _ = io.WriteString(link, msgDied+" "+h.Dirs.Explain(err).Error()+"\n")
	}
}

func (h *Host) superviseWith(opts Options, link *os.File) error {
	release, err := takeLocks(h.Dirs, lockOwner)
	if err != nil {
		return err
	}
	defer release()
	ctx, stop := wait.Interruptible(context.Background())
	defer stop()
	log := h.Dirs.SideLog(opts.Level)
	instance := os.Getenv(envInstance)
	ctx, ready := whileWanted(ctx, link)
	s := supervisor{
		ready: ready, noRestart: opts.NoRestart, log: log, now: time.Now, after: time.After,
		command: func(again bool) *exec.Cmd { return h.daemonCommand(opts, again, instance) },
	}
	return s.run(ctx)
}

// daemonCommand returns the command for the daemon's process. A restarted daemon resumes with its saved peers, which may differ from those
// on the command line by then.
func (h *Host) daemonCommand(opts Options, again bool, instance string) *exec.Cmd {
	if again {
		opts.Node.Restarted = !opts.Node.Resume
		resume(&opts.Node)
	}
	cmd := exec.Command(sandbox.Executable())
	cmd.Args = opts.commandLine()
	cmd.Env = h.environment(opts, roleDaemon, instance)
	if f, err := fileutil.InMemory("weave-last-words"); err == nil {
		cmd.Stderr = f
	}
	return cmd
}

// run starts the daemon, and restarts it until it exits cleanly or must not be restarted.
func (s *supervisor) run(ctx context.Context) error {
	var delay time.Duration // traffic waits for the daemon, so only one that dies again soon is delayed
	for again := false; ; again = true {
		began := s.now()
		err := runProcess(ctx, s.command(again))
		switch {
		case err == nil || ctx.Err() != nil:
			return nil
		case !wait.IsClosed(s.ready):
			return err
		case s.noRestart:
			s.log.Error("the daemon died; --no-restart was given", "err", err)
			return err
		}
		if s.now().Sub(began) >= steadyTime {
			delay = 0
		}
		s.log.Error("the daemon died and is started again", "err", err, "after", delay)
		select {
		case <-ctx.Done():
			return nil
		case <-s.after(delay):
		}
		delay = min(max(2*delay, firstDelay), longDelay)
	}
}

// whileWanted returns a context that also ends if the launch is interrupted, and a channel that is closed once the launch has succeeded.
// Signals stay handled after an interruption, so the SIGTERM that follows it does not kill the process.
func whileWanted(ctx context.Context, link io.ReadWriter) (context.Context, chan struct{}) {
	ctx, unwanted := context.WithCancel(ctx)
	ready := make(chan struct{})
	go listen(link, ready, unwanted)
	return ctx, ready
}

// listen waits for msgReady from the launch command. If the link closes first, the launch was interrupted, and listen calls unwanted.
func listen(link io.ReadWriter, ready chan<- struct{}, unwanted context.CancelFunc) {
	line, _ := bufio.NewReader(link).ReadString('\n')
	if strings.TrimSpace(line) == msgReady {
		close(ready)
		resident.GiveBack()                           // from now on the supervisor only waits
		_, _ = io.WriteString(link, msgWatching+"\n") // the launch command may be gone by now
		return
	}
	unwanted()
}

// runProcess runs a process until it exits. When ctx ends, it sends SIGTERM, and SIGKILL after stopGrace.
func runProcess(ctx context.Context, cmd *exec.Cmd) error {
	words, _ := cmd.Stderr.(*os.File)
	defer words.Close() // safe on a nil file
	if err := cmd.Start(); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		time.AfterFunc(stopGrace, func() { _ = cmd.Process.Kill() }) // no effect after Wait
	})()
	return exitReason(words, cmd.Wait())
}

// The supervisor and the launch command must learn why a daemon died even if there is no log, because the disk may be the cause. So the
// daemon's stderr is a file in memory, which the supervisor reads after the daemon has exited.

const maxExitMessage = 4 << 10 // bytes

// exitReason replaces the error of a failed process by what the process wrote to f, if it wrote anything.
func exitReason(f *os.File, err error) error {
	if err == nil {
		return nil
	}
	text, _ := io.ReadAll(io.NewSectionReader(f, 0, maxExitMessage)) // empty if f is nil
	if said := strings.TrimSpace(string(text)); said != "" {
		return errors.New(said)
	}
	return fmt.Errorf("the daemon ended without an error message: %w", err)
}

// keepStderr duplicates the process's original stderr, for the exit message. The log is about to replace stderr.
func keepStderr() (*os.File, error) {
	fd, err := unix.FcntlInt(uintptr(unix.Stderr), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("keep stderr: %w", err)
	}
	return os.NewFile(uintptr(fd), "stderr"), nil
}
