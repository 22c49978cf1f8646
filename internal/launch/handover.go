package launch

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"
	"unicode"

	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/peercred"
	"weave.example/weave/internal/util/resident"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/runtime/sandbox"
)

// The launch command listens on a socket while it starts the unit. The daemon connects, and reads a handover. The connection then carries the
// same messages as the link to a supervisor. So passwords reach no file, and a launch that fails leaves the saved one as it was.

// A handover is what the launch command sends to the daemon in the unit.
type handover struct {
	Instance string
	Options  Options
}

func (d Dirs) handoverPath() string { return filepath.Join(d.Run, "launch.sock") }

// handoverLockPath returns the file that a launch command locks while it listens.
func (d Dirs) handoverLockPath() string { return filepath.Join(d.Run, "launch.lock") }

// ErrUnitFails means that the unit has failed before it ran this program, as when a policy forbids systemd to execute it.
var ErrUnitFails = errors.New(daemonUnit + " cannot run this program")

// warnUnitFails says what follows for a launch that has got a supervisor instead.
func (h *Host) warnUnitFails() {
	h.Warn("%v, so weave runs outside it and will not start at boot. '%s' says why. Install the program where systemd may execute it, "+
		"and run 'weave restart'; or run 'weave launch --resume' after each boot", ErrUnitFails, journalCommand())
}

// startUnit starts the unit, waits until the daemon answers, and calls save. A daemon that restarts meanwhile waits at the socket, and
// so cannot go back to the launch before.
func (h *Host) startUnit(ctx context.Context, opts Options, instance string, save func()) error {
	lock, err := lockBytes(h.Dirs.handoverLockPath(), 0, 1)
	if errors.Is(err, errLocked) {
		return console.Exit(console.CodeFailed, startingOrStopping)
	}
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := h.refuseSecond(ctx); err != nil { // another launch may have finished since MakeWay
		return err
	}
	// The unit may be failing again and again, or waiting for an address.
	if err := errors.Join(RunJob(ctx, "stop", Alone, daemonUnit), fileutil.Remove(h.Dirs.handoverPath()), h.Dirs.writeEnvironment()); err != nil {
		return err
	}
	listener, err := net.Listen("unix", h.Dirs.handoverPath())
	if err != nil {
		return err
	}
	defer listener.Close()
	switch err = h.handOver(ctx, listener, handover{instance, opts}); {
	case err == nil:
		save()
		h.leaveSessionKeeper()
	case !errors.Is(err, errRunning):
		ctx = context.WithoutCancel(ctx)
		_ = RunJob(ctx, "stop", Alone, daemonUnit) // the launch's own error says more than these
		_ = RunJob(ctx, "reset-failed", daemonUnit)
		_ = fileutil.Remove(h.Dirs.environmentPath())
		if opts.Unit.isNew {
			_ = removeUnits(ctx)
		}
	}
	return err
}

// handOver starts the unit, sends the handover to its daemon, and waits until that answers or has died.
func (h *Host) handOver(ctx context.Context, listener net.Listener, launch handover) error {
	logStart := fileSize(h.Dirs.logPath())
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	started, links := make(chan error, 1), make(chan net.Conn, 1)
	go func() { started <- RunJob(ctx, "start", Alone, daemonUnit) }()
	go func() { links <- acceptOwn(listener) }()
	select {
	case <-ctx.Done():
		return errInterrupted
	case err := <-started:
		if err == nil { // something else has started the unit first
			return errRunning
		}
		if ctx.Err() != nil {
			return errInterrupted
		}
		return ErrUnitFails
	case link := <-links:
		if link == nil {
			return errors.New("cannot accept the daemon's connection")
		}
		defer link.Close()
		_ = json.NewEncoder(link).Encode(launch) // await notices a broken link
		if err := h.await(ctx, link, launch.Instance, logStart); err != nil {
			return err
		}
		<-started // until systemd agrees
		return nil
	}
}

// acceptOwn returns the first connection from a process of this user, or nil if the listener fails.
func acceptOwn(listener net.Listener) net.Conn {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return nil
		}
		if peercred.SameUser(conn) {
			return conn
		}
		conn.Close()
	}
}

// TakeLaunch runs the daemon for a launch command that waits for the unit. It returns false at once if none does.
func (h *Host) TakeLaunch(ctx context.Context) (taken bool, err error) {
	link, err := new(net.Dialer).DialContext(ctx, "unix", h.Dirs.handoverPath())
	if err != nil {
		return false, nil
	}
	defer link.Close()
	launch, rest, err := receiveHandover(link)
	if err != nil { // that launch has ended, and served an earlier process
		return false, nil
	}
	ctx, stop := wait.Interruptible(ctx)
	defer stop()
	ctx, ready := whileWanted(ctx, rest)
	launch.Options.instance = launch.Instance
	launch.Options.Node.Departs = h.departure(false)
	h.Dirs.Own()
	err = h.Dirs.Explain(h.Serve(ctx, launch.Options))
	if wait.IsClosed(ready) {
		return true, err
	}
	h.tellEnd(link, err)
	return true, console.Exit(console.CodeRunning, "the launch has failed or was interrupted") // systemd does not restart after this code
}

// receiveHandover reads the first line of a link, and returns the link with what follows.
func receiveHandover(link io.ReadWriter) (launch handover, rest io.ReadWriter, err error) {
	lines := bufio.NewReader(link)
	line, err := lines.ReadBytes('\n')
	if err == nil {
		err = json.Unmarshal(line, &launch)
	}
	return launch, struct {
		io.Reader
		io.Writer
	}{lines, link}, err
}

// environmentPath returns the unit's EnvironmentFile. It lasts until `weave stop` or a reboot.
func (d Dirs) environmentPath() string { return filepath.Join(d.Run, "weave.env") }

// daemonVariable matches the variables of a launch that are not options, and that the daemon or its libraries read.
const daemonVariable = `^(PATH|HOME|SSH_AUTH_SOCK|XTABLES_LOCKFILE|XDG_(CONFIG|DATA)_HOME|SSL_CERT_(DIR|FILE)|CONTAINERS?_\w+|` +
	`DOCKER_(BRIDGE|CERT_PATH|TLS_VERIFY)|GO(DEBUG|GC|MAXPROCS|MEMLIMIT|TRACEBACK)|(?i:(https?|no)_proxy))$`

// writeEnvironment passes the variables of this process on to the unit.
func (d Dirs) writeEnvironment() error {
	return fileutil.Replace(d.environmentPath(), environmentFile(os.Environ()), 0o600)
}

// environmentFile returns the daemon's variables in the form that systemd reads.
func environmentFile(environ []string) string {
	var text strings.Builder
	wanted := regexp.MustCompile(daemonVariable) // not at the start of every command
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`")
	for _, entry := range environ {
		if name, value, _ := strings.Cut(entry, "="); wanted.MatchString(name) && !strings.ContainsFunc(value, isUnprintable) {
			fmt.Fprintf(&text, "%s=\"%s\"\n", name, escape.Replace(value))
		}
	}
	return text.String()
}

// isUnprintable reports whether r is a control character or stands for invalid UTF-8, for which systemd rejects the whole file.
func isUnprintable(r rune) bool { return unicode.IsControl(r) || r == unicode.ReplacementChar }

// Without lingering, a user's service manager ends with the last login session, and the unit with it. A session lasts while it has a
// process, unless KillUserProcesses=yes. A launch therefore leaves one there, so that `ssh HOST weave launch` has a lasting effect.

// sessionInterval is how often KeepSession looks at the unit.
const sessionInterval = 2 * time.Second

// leaveSessionKeeper starts the process of KeepSession for a user who does not linger.
func (h *Host) leaveSessionKeeper() {
	if lingers() {
		return
	}
	cmd := exec.Command(sandbox.Executable())
	cmd.Args, cmd.Dir = []string{filepath.Base(os.Args[0]), "systemd", "session"}, "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		h.Warn("weave will stop when you log out: %v", err)
	}
}

// KeepSession waits until the unit has stopped, or the user lingers.
func (h *Host) KeepSession(ctx context.Context) {
	resident.GiveBack()
	wait.Until(ctx, sessionInterval, func() bool { return !h.Dirs.unitRuns() || lingers() })
}
