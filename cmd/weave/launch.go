package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime/sandbox"
)

// The processes of a launch learn their role from the environment, which only their user can read.
const (
	envRole     = "WEAVE_LAUNCH_ROLE" // roleSupervisor, roleDaemon, roleStandIn, or empty for the command that the user typed
	envInstance = "WEAVE_INSTANCE"    // the ID of this launch, which stays the same when the daemon restarts

	roleSupervisor = "supervisor"
	roleDaemon     = "daemon"
	roleStandIn    = "stand-in" // answers Docker after the daemon has ended

	pollInterval = 50 * time.Millisecond // for the new daemon's first answer
	logTail      = 16 << 10              // bytes of log shown when the launch fails
	logTailLines = 20
)

const (
	alreadyRunning     = "weave is already running; you can stop it with 'weave stop'."
	startingOrStopping = "weave is created, paused, or restarting; you can stop it with 'weave stop'."
)

// launch starts the daemon, in the background unless --foreground is given.
func (inv *invocation) launch(c *cli.Context) error { return inv.dirs.explain(inv.start(c)) }

func (inv *invocation) start(c *cli.Context) error {
	if role := os.Getenv(envRole); role != "" {
		return inv.runRole(role)
	}
	if err := inv.dirs.checkRoot(); err != nil {
		return err
	}
	if isService(c) && inv.dirs.marked() { // the service takes the launch over
		if _, err := inv.ensureStopped(c.Context); err != nil {
			return err
		}
	}
	if err := inv.refuseSecond(c.Context); err != nil { // before readOptions, which would wait for the running daemon's port
		return err
	}
	opts, err := readOptions(c, inv.dirs)
	if err != nil {
		return inv.file.locate(err)
	}
	opts.Node.Doubts = append(opts.Node.Doubts, inv.file.doubts()...)
	given := inv.givenOptions(c, opts.Node)
	if c.Bool("foreground") {
		if isService(c) {
			inv.awaitAddress(c.Context, opts.Node.Host)
		}
		opts.Node.Restarted = inv.file.continued
		if !inv.file.inherited {
			opts.given = &given
		}
		if err := inv.checkHost(c, opts); err != nil {
			return err
		}
		if c.IsSet("password") && !inv.file.has("password") {
			inv.warn("every user of this machine can read the password on the command line (ps) while weave runs: use --password-file FILE")
		}
		return inv.daemon(opts, false)
	}
	// Hold these warnings back: the daemon's begin with the offer of --resume, which must be the first line.
	var held bytes.Buffer
	early := *inv
	early.stderr = &held
	instance := newInstance()
	if err = early.checkHost(c, opts); err == nil {
		err = inv.background(c.Context, opts, instance)
	}
	mark := !opts.NoRestart && os.Getenv(envUnmarked) == ""
	if err == nil {
		mark = early.saveLaunch(given, instance, mark) && mark
		_ = inv.client().LaunchWarnings(c.Context) // a failure here does not fail the launch
	}
	_, _ = held.WriteTo(inv.stderr)
	if err != nil {
		return err
	}
	if mark {
		inv.noteBoot(c.Context)
	}
	return inv.conclude(c.Context, opts.Node, instance)
}

// checkHost warns of options and settings of the host that may not work as the user expects, and creates the directories.
func (inv *invocation) checkHost(c *cli.Context, opts options) error {
	for _, address := range opts.Node.Proxy.Open() {
		inv.warn("whoever reaches %s can be root on this host: let the proxy ask for certificates (--tlsverify), or listen elsewhere (-H)", address)
	}
	for _, row := range launchOptions() {
		if row.ignored != "" && c.IsSet(row.name()) {
			inv.warn("--%s is ignored: %s", row.name(), row.ignored)
		}
	}
	for _, problem := range unresolved(c.Context, opts.Node.Peers) {
		inv.warn("%v; weave starts, and tries it again and again", problem)
	}
	if err := inv.checkRange(c, opts.Node.Addresses); err != nil {
		return err
	}
	if err := inv.dirs.prepare(); err != nil {
		return err
	}
	inv.warnRuntimeDir()
	inv.warnRootsDocker(c.Context, opts.Node.Engines.Docker)
	if opts.Node.Rootless {
		if err := sandbox.Restricted(); err != nil {
			inv.warn("%v", err)
		}
	}
	return nil
}

// conclude ends a launch whose daemon runs in the background. It prints the ID, saves a port that launch had to choose, and prepares the
// engines.
func (inv *invocation) conclude(ctx context.Context, cfg config.Config, instance string) error {
	report, running := inv.daemonReport(ctx)
	if report.Router.CloneOf != "" {
		inv.warn("%s", report.Router.CloneOf)
	}
	inv.notePassword(cfg)
	if err := inv.print(instance+"\n", nil); err != nil || !running { // the launch succeeded, even if the daemon has stopped since
		return err
	}
	if cfg.PortFound {
		if err := inv.keepPort(cfg.Port); err != nil {
			return err
		}
	}
	inv.startFront(ctx, cfg)
	inv.prepareEngines(ctx, cfg, report, false)
	return nil
}

// daemonReport returns the report of the running daemon.
func (inv *invocation) daemonReport(ctx context.Context) (report api.Report, ok bool) {
	text, err := inv.client().Report(ctx)
	ok = err == nil && json.Unmarshal([]byte(text), &report) == nil
	return report, ok
}

// runRole runs this process as the supervisor, the stand-in or the daemon of a launch.
func (inv *invocation) runRole(role string) error {
	opts, err := readHandover()
	if err != nil {
		return err
	}
	switch role {
	case roleSupervisor:
		return inv.supervise(opts)
	case roleStandIn:
		return inv.standIn(opts)
	}
	return inv.daemon(opts, true)
}

// refuseSecond fails if a daemon is running or about to run.
func (inv *invocation) refuseSecond(ctx context.Context) error {
	if inv.running(ctx) {
		return &exitError{codeRunning, alreadyRunning}
	}
	holders, err := inv.dirs.holders()
	if err != nil {
		return err
	}
	if len(holders) > 0 {
		return &exitError{codeFailed, startingOrStopping}
	}
	return nil
}

// background starts the supervisor and waits until the daemon answers, or has died.
func (inv *invocation) background(ctx context.Context, opts options, instance string) error {
	logStart := fileSize(inv.dirs.logPath())
	link, err := inv.startSupervisor(opts, instance)
	if err != nil {
		return err
	}
	defer link.Close()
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
			return &exitError{codeFailed, "interrupted"}
		case word := <-verdict:
			if word == msgLocked {
				return &exitError{codeFailed, startingOrStopping}
			}
			return inv.died(strings.TrimPrefix(word, msgDied), logStart)
		case <-time.After(pollInterval):
			if !inv.answers(ctx, instance) {
				continue
			}
			_, _ = io.WriteString(link, msgReady+"\n") // if the write fails, no msgWatching arrives
			if word := <-verdict; word != msgWatching {
				return inv.died(strings.TrimPrefix(word, msgDied), logStart)
			}
			return nil
		}
	}
}

// died prints why the launch failed: the daemon's exit message or, without one, the end of its log.
func (inv *invocation) died(cause string, logStart int64) error {
	if cause = strings.TrimSpace(cause); cause != "" {
		inv.say(cause)
	} else if words := strings.TrimSpace(tail(inv.dirs.logPath(), logStart)); words != "" {
		inv.say(words)
	}
	return &exitError{codeFailed, "weave died as it started. 'weave log' shows its log, " + inv.dirs.logPath() + "\n'weave check' finds what this host lacks"}
}

// running reports whether a daemon answers, even if it is not ready yet.
func (inv *invocation) running(ctx context.Context) bool {
	_, err := inv.client().Instance(ctx)
	return err == nil
}

// answers reports whether the daemon with the given instance ID is ready.
func (inv *invocation) answers(ctx context.Context, instance string) bool {
	running, err := inv.client().Instance(ctx)
	if err != nil || running != instance {
		return false
	}
	_, err = inv.client().Status(ctx, "")
	return err == nil
}

// startSupervisor starts the supervisor in its own session, so that it outlives the terminal. The returned link carries msgReady and its
// answers. The supervisor sees the link close if this process dies.
func (inv *invocation) startSupervisor(opts options, instance string) (*os.File, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("launch: %w", os.NewSyscallError("socketpair", err))
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), "link"), os.NewFile(uintptr(fds[1]), "link")
	defer theirs.Close()
	cmd := exec.Command(sandbox.Executable())
	cmd.Args, cmd.Dir = opts.commandLine(), "/"
	cmd.Env = inv.environment(opts, roleSupervisor, instance)
	cmd.ExtraFiles = []*os.File{theirs}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		ours.Close()
		return nil, fmt.Errorf("launch: start the supervisor: %w", err)
	}
	return ours, cmd.Process.Release()
}

// environment returns the environment for a process with the given role.
func (inv *invocation) environment(opts options, role, instance string) []string {
	return append(os.Environ(),
		envRole+"="+role,
		envInstance+"="+instance,
		opts.pack(),
		"WEAVE_STATE_DIR="+inv.dirs.state,
		"WEAVE_RUN_DIR="+inv.dirs.run)
}

// newInstance returns the ID that scripts expect launch to print: 64 hex digits, like a container ID.
func newInstance() string {
	id := make([]byte, 32)
	_, _ = rand.Read(id) // never fails
	return hex.EncodeToString(id)
}

func fileSize(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}

// tail returns the last lines of a log that were written after offset start.
func tail(path string, start int64) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	size := fileSize(path)
	if start > size { // the log was rotated meanwhile
		start = 0
	}
	text, err := io.ReadAll(io.NewSectionReader(f, max(start, size-logTail), logTail))
	if err != nil {
		return ""
	}
	return string(lastLines(text, logTailLines))
}

// resolveTimeout limits how long launch waits for the names of peers to resolve.
const resolveTimeout = 2 * time.Second

// unresolved returns an error for each peer whose name does not resolve. The name may be wrong, or the host is booting and has no name
// server yet. The timeout is short, because the daemon resolves names again for each attempt.
func unresolved(ctx context.Context, peers []string) []error {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	errs := make([]error, len(peers))
	var lookups sync.WaitGroup
	for i, peer := range peers {
		if peer == "true" || peer == "false" {
			errs[i] = fmt.Errorf("%s counts as a peer: a switch takes its value after =, as in --no-dns=%[1]s", peer)
			continue
		}
		lookups.Go(func() { errs[i] = api.CheckTarget(ctx, nil, peer) })
	}
	lookups.Wait()
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

// checkRange checks that the range overlaps no route of the host, which could not reach both. An overlap is an error for the default range,
// and a warning for a range that the user chose.
func (inv *invocation) checkRange(c *cli.Context, cfg config.AddressConfig) error {
	if !cfg.Range.IsValid() {
		return nil
	}
	route, err := config.OverlappingRoute(cfg.Range)
	switch {
	case err != nil:
		inv.warn("cannot compare --ipalloc-range with the host's routes: %v", err)
	case route == "":
	case c.IsSet("ipalloc-range"):
		inv.warn("Specified --ipalloc-range %s overlaps with existing route on host.\n"+
			"Unless this is deliberate, you must pick another range and set it on all hosts.", cfg.Range)
	default:
		return &exitError{codeFailed, fmt.Sprintf("Network %s overlaps with existing route %s on host.\n"+
			"ERROR: Default --ipalloc-range %s overlaps with existing route on host.\n"+
			"You must pick another range and set it on all hosts.", cfg.Range, route, cfg.Range)}
	}
	return nil
}
