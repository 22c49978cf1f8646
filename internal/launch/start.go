package launch

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/node"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/internal/view/render"
	"weave.example/weave/runtime/sandbox"
)

// The processes of a launch learn their role from the environment, which only their user can read.
const (
	envRole     = "WEAVE_LAUNCH_ROLE" // roleSupervisor, roleDaemon, roleStandIn, or empty for the command that the user typed
	envInstance = "WEAVE_INSTANCE"    // the ID of this launch, which stays the same when the daemon restarts

	roleSupervisor = "supervisor"
	roleDaemon     = "daemon"
	roleStandIn    = "stand-in" // answers Docker after the daemon has ended

	// PollInterval is the time between attempts to reach a daemon that is starting.
	PollInterval = 50 * time.Millisecond

	logTail      = 16 << 10 // bytes of log shown when the launch fails
	logTailLines = 20
)

const (
	alreadyRunning     = "weave is already running; you can stop it with 'weave stop'."
	startingOrStopping = "weave is created, paused, or restarting; you can stop it with 'weave stop'."
)

var (
	errInterrupted = console.Exit(console.CodeFailed, "interrupted")
	errRunning     = console.Exit(console.CodeRunning, alreadyRunning)
)

// ErrDied is wrapped by the error of a launch whose daemon has failed. The cause is printed by then.
var ErrDied = errors.New("weave died as it started")

// MakeWay fails if this process may not launch a daemon, as when one runs. A service first stops a marked launch, which it takes over.
func (h *Host) MakeWay(ctx context.Context, service bool) error {
	if err := h.Dirs.checkRoot(); err != nil {
		return err
	}
	if service && h.Dirs.Marked() {
		if _, err := h.EnsureStopped(ctx); err != nil {
			return err
		}
	}
	return h.refuseSecond(ctx)
}

// Foreground runs the daemon in this process until it is stopped.
func (h *Host) Foreground(opts Options) error { return h.daemon(opts, false) }

// Background starts the daemon in its unit or under a supervisor, saves the given options, and prints the daemon's ID. It calls check
// first, and starts nothing if that fails. check writes its warnings to out.
func (h *Host) Background(ctx context.Context, opts Options, given Saved, check func(out console.Streams) error) (err error) {
	// Hold these warnings back: the daemon's begin with the offer of --resume, which must be the first line.
	var held bytes.Buffer
	early := *h
	early.Stderr = &held
	instance := NewID()
	given.Instance = instance
	opts.Record = &record{given, !opts.NoRestart && os.Getenv(EnvUnmarked) == ""}
	var marked, unitFails bool
	save := func() { marked = early.saveLaunch(given, opts.Record.Mark) && opts.Record.Mark }
	switch err = check(early.Streams); {
	case err != nil:
	case opts.Unit != nil && opts.Record.Mark && early.install(ctx, opts.Unit):
		err = h.startUnit(ctx, opts, instance, save)
		unitFails = errors.Is(err, ErrUnitFails)
		if unitFails {
			opts.Record.Mark = false // at boot the unit would fail again and again
			err = h.startSupervised(ctx, opts, instance, save)
		}
	default:
		err = h.startSupervised(ctx, opts, instance, save)
	}
	if err == nil {
		_ = client.Do(ctx, h.Client(), api.GetLaunchWarnings, api.None{}) // a failure here does not fail the launch
	}
	_, _ = held.WriteTo(h.Stderr)
	if err != nil {
		return err
	}
	if opts.StandingInvitation && node.RestoredWithout(h.Dirs.State, opts.Node.Invitation) {
		h.Warn(textNotJoined)
	}
	if marked {
		h.noteBoot(ctx)
	}
	if unitFails {
		h.warnUnitFails()
	}
	if opts.Pair != nil {
		opts.Pair()
		ctx = context.WithoutCancel(ctx) // Ctrl-C may have ended only the pairing
	}
	return h.conclude(ctx, opts.Node, instance, !unitFails)
}

// JoinedAnyway reports whether the daemon of a launch that has ended with err had completed its join by then. It waits for that daemon's end.
func (h *Host) JoinedAnyway(ctx context.Context, err error, invitation string) bool {
	if !errors.Is(err, errInterrupted) && !errors.Is(err, ErrDied) {
		return false
	}
	h.waitGone(context.WithoutCancel(ctx), stopTimeout)
	return node.JoinedWith(h.Dirs.State, invitation)
}

// conclude ends a launch whose daemon runs in the background. It prints the ID or a sentence, saves a port that launch had to choose, and prepares the
// engines. It starts the front only if units work.
func (h *Host) conclude(ctx context.Context, cfg config.Config, instance string, unitsWork bool) error {
	report, running := h.Report(ctx)
	if report.Router.CloneOf != "" {
		h.Warn("%s", report.Router.CloneOf)
	}
	text := instance + "\n"
	if running && h.OnTerminal() {
		text = render.Launched(report)
	}
	if err := h.Print(text, nil); err != nil || !running { // the launch succeeded, even if the daemon has stopped since
		return err
	}
	h.notePort(cfg)
	if err := h.Dirs.savePort(cfg); err != nil {
		h.Warn("%s: %v", textPortUnsaved, err)
	}
	if unitsWork {
		h.startFront(ctx, cfg)
	}
	h.prepareEngines(ctx, cfg, report, false)
	return nil
}

// HasRole reports whether a launch started this process as its supervisor, its daemon or its stand-in.
func HasRole() bool { return os.Getenv(envRole) != "" }

// RunRole runs this process in the role that HasRole found. It takes the directories and the options from the environment.
func (h *Host) RunRole() (err error) {
	if h.Dirs, err = FindDirs(); err != nil {
		return err
	}
	opts, err := readHandover()
	if err != nil {
		return err
	}
	switch os.Getenv(envRole) {
	case roleSupervisor:
		err = h.supervise(opts)
	case roleStandIn:
		err = h.standIn(opts)
	default:
		err = h.daemon(opts, true)
	}
	return h.Dirs.Explain(err)
}

// refuseSecond fails if a daemon is running or about to run.
func (h *Host) refuseSecond(ctx context.Context) error {
	if h.Running(ctx) {
		return errRunning
	}
	holders, err := h.Dirs.Holders()
	if err != nil {
		return err
	}
	if len(holders) > 0 {
		return console.Exit(console.CodeFailed, startingOrStopping)
	}
	return nil
}

// startSupervised starts the supervisor, waits until the daemon answers, and calls save.
func (h *Host) startSupervised(ctx context.Context, opts Options, instance string, save func()) error {
	logStart := fileSize(h.Dirs.logPath())
	link, err := h.startSupervisor(opts, instance)
	if err != nil {
		return err
	}
	defer link.Close()
	if err = h.await(ctx, link, instance, logStart); err == nil {
		save()
	}
	return err
}

// await waits until the daemon answers, or has died. link leads to the supervisor, or to the daemon in the unit.
func (h *Host) await(ctx context.Context, link io.ReadWriter, instance string, logStart int64) error {
	verdict := make(chan string, 1)
	go func() {
		words := bufio.NewReader(link)
		line, _ := words.ReadString('\n') // "" if the supervisor exited without a message
		if strings.HasPrefix(line, msgDied) {
			rest, _ := io.ReadAll(words)
			line += string(rest)
		}
		verdict <- strings.TrimSpace(line)
	}()
	for {
		select {
		case <-ctx.Done(): // closing the link stops the supervisor and the daemon
			return errInterrupted
		case word := <-verdict:
			if word == msgLocked {
				return console.Exit(console.CodeFailed, startingOrStopping)
			}
			return h.died(strings.TrimPrefix(word, msgDied), logStart)
		case <-time.After(PollInterval):
			if !h.answers(ctx, instance) {
				continue
			}
			_, _ = io.WriteString(link, msgReady+"\n") // if the write fails, no msgWatching arrives
			if word := <-verdict; word != msgWatching {
				return h.died(strings.TrimPrefix(word, msgDied), logStart)
			}
			return nil
		}
	}
}

// died prints why the launch failed: the daemon's exit message or, without one, the end of its log.
func (h *Host) died(cause string, logStart int64) error {
	if cause = strings.TrimSpace(cause); cause != "" {
		h.Say(cause)
	} else if words := strings.TrimSpace(tail(h.Dirs.logPath(), logStart)); words != "" {
		h.Say(words)
	}
	return fmt.Errorf("%w. 'weave log' shows its log, %s\n'weave check' finds what this host lacks", ErrDied, h.Dirs.logPath())
}

// startSupervisor starts the supervisor in its own session, so that it outlives the terminal. The returned link carries msgReady and its
// answers. The supervisor sees the link close if this process dies.
func (h *Host) startSupervisor(opts Options, instance string) (*os.File, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("launch: %w", os.NewSyscallError("socketpair", err))
	}
	_ = unix.SetNonblock(fds[0], true) // or a pending read would keep the link open after Close; it cannot fail on a new socket
	ours, theirs := os.NewFile(uintptr(fds[0]), "link"), os.NewFile(uintptr(fds[1]), "link")
	defer theirs.Close()
	cmd := exec.Command(sandbox.Executable())
	cmd.Args, cmd.Dir = opts.commandLine(), "/"
	cmd.Env = h.environment(opts, roleSupervisor, instance)
	cmd.ExtraFiles = []*os.File{theirs}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		ours.Close()
		return nil, fmt.Errorf("launch: start the supervisor: %w", err)
	}
	return ours, cmd.Process.Release()
}

// NewID returns a random ID of 64 hex digits, like that of a container. Scripts expect launch to print one.
func NewID() string {
	id := make([]byte, 32)
	_, _ = rand.Read(id) // never fails
	return hex.EncodeToString(id)
}
