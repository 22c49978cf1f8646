package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/lab"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/run"
	"weave.example/weave/internal/spelling"
	"weave.example/weave/runtime/sandbox"
)

// Exit codes that scripts rely on.
const (
	codeFailed   = 1
	codeDenied   = 2 // policy test: the connection is denied; trace: the packet does not arrive
	codeRunning  = 3 // launch: a daemon is running already
	codeNotFound = 4 // the daemon answered 404
	codeNoDaemon = 7 // no daemon answers
)

// An absenceText says why no daemon answers. legacy is Weave Net's message, which scripts search for in standard error.
type absenceText struct{ plain, legacy string }

var (
	notPresent = absenceText{"weave is not running. Have you launched it?", "weave container is not present. Have you launched it?"}
	stopped    = absenceText{"weave is not running. 'weave launch --resume' starts it again.", "weave container is not running."}
	restarting = absenceText{"weave is restarting. 'weave log' says why.", "weave container is restarting."}
)

// invocation is one run of the command.
type invocation struct {
	stdout, stderr io.Writer
	dirs           dirs
	file           settings // what launch took from its configuration file and the environment
	runNode        runNode
	resetNode      resetNode
}

// The signatures of node.Run and node.Reset, which tests replace.
type (
	runNode   func(ctx context.Context, cfg config.Config) error
	resetNode func(ctx context.Context, stateDir, runDir string, rootless bool) error
)

// An exitError ends the command with an exit code. Its text, if any, goes to stderr.
type exitError struct {
	code int
	text string
}

func (e *exitError) Error() string { return e.text }

// exitWith converts the outcome of running a user's program to an error with its exit code.
func exitWith(code int, err error) error {
	if failed, ok := errors.AsType[*sandbox.ProgramError](err); ok {
		return &exitError{failed.Code, "weave: " + failed.Error()}
	}
	if err != nil || code == 0 {
		return err
	}
	return &exitError{code, ""}
}

// innerVerbs are the internal commands that continue another command in new namespaces. They return the exit code of the user's program.
var innerVerbs = map[string]func(args []string) (int, error){lab.InitVerb: lab.Serve, lab.ExecVerb: lab.Joined, run.InitVerb: run.Serve}

// usageError returns the error for an invalid command line: what is wrong, and what to write instead.
func usageError(reason, remedy string) error { return errors.New(reason + "\n" + remedy) }

// removedVerbs lists the commands that Weave Net 2.0 removed. Users still type them.
var removedVerbs = []string{
	"start", "restart", "launch-router", "stop-router", "launch-proxy", "stop-proxy", "launch-plugin",
	"stop-plugin",
}

// run executes the arguments after the program's name and returns the exit code.
func (inv *invocation) run(ctx context.Context, args []string) int {
	if len(args) > 0 && args[0] == "--local" { // made Weave Net's script run outside a container; it has no effect here
		args = args[1:]
	}
	code, text := inv.outcome(inv.dispatch(ctx, args))
	if text != "" {
		inv.say(spelling.Explain(text, strings.Join(args, " ")))
	}
	return code
}

func (inv *invocation) dispatch(ctx context.Context, args []string) error {
	app := newApp(inv.verbs(), inv.stderr)
	if len(args) == 0 {
		return &exitError{codeFailed, overview(app)}
	}
	verb, rest := args[0], args[1:]
	switch verb {
	case "help", "--help", "-h":
		return inv.help(app, rest)
	case "--version":
		verb = "version"
	}
	if inner := innerVerbs[verb]; inner != nil {
		return exitWith(inner(rest))
	}
	if slices.Contains(removedVerbs, verb) || verb == "run" && isOldRun(rest) {
		text := "The 'weave " + verb + "' command has been removed as of Weave Net version 2.0\nPlease see release notes for further information"
		if verb == "run" && isTerminal(inv.stderr) {
			text += "\nTo run a program of this host in the network, put -- before it: weave run --name NAME -- PROGRAM"
		}
		return &exitError{codeFailed, text}
	}
	v := app.Command(verb)
	if v == nil {
		return unknownVerb(app, verb)
	}
	line, err := normalize(v, rest)
	if errors.Is(err, flag.ErrHelp) {
		return inv.print(helpOn(v), nil)
	}
	if err != nil {
		return err
	}
	for _, why := range doubtfulFlags(v, line) {
		inv.warn("%s", why)
	}
	if inv.dirs, err = findDirs(); err != nil && verb != "lab" { // a lab has no directories
		return err
	}
	if v.Name == "launch" || v.Name == "restore" { // these create state
		if err := inv.claimState(); err != nil {
			return err
		}
	}
	return app.RunContext(ctx, line)
}

// help prints the help of the named command, or the overview, to standard output.
func (inv *invocation) help(app *cli.App, args []string) error {
	if len(args) == 0 || isHelpFlag(args[0]) {
		return inv.print(overview(app), nil)
	}
	v := app.Command(args[0])
	if v == nil {
		return unknownVerb(app, args[0])
	}
	return inv.print(helpOn(v), nil)
}

// outcome maps an error to the exit code and the text on stderr that Weave Net's users expect.
func (inv *invocation) outcome(err error) (code int, text string) {
	if err == nil {
		return 0, ""
	}
	if e, ok := errors.AsType[*exitError](err); ok {
		return e.code, strings.TrimSuffix(e.text, "\n")
	}
	if e, ok := errors.AsType[*api.StatusError](err); ok {
		switch {
		case e.NoRoute:
			return codeNotFound, e.Text
		case e.Code == http.StatusNotFound:
			return codeNotFound, ""
		}
		return codeFailed, e.Text
	}
	if errors.Is(err, api.ErrNotRunning) {
		return codeNoDaemon, inv.absence()
	}
	return codeFailed, err.Error()
}

// absence explains why no daemon answers: it is restarting, it was stopped, or none was launched since the last reset. It also mentions
// another user's daemon, because the user may have forgotten sudo.
func (inv *invocation) absence() string {
	if holders, _ := inv.dirs.holders(); len(holders) > 0 {
		return inv.describe(restarting)
	}
	if !inv.dirs.launched() {
		return cmp.Or(inv.otherDaemonHint(), inv.describe(notPresent))
	}
	return inv.describe(stopped)
}

// describe returns the plain text for a terminal, and adds Weave Net's message for a script.
func (inv *invocation) describe(a absenceText) string {
	if isTerminal(inv.stderr) {
		return a.plain
	}
	return a.plain + "\n(For Weave Net's scripts: " + a.legacy + ")"
}

// client returns a client for the daemon of inv.dirs.
func (inv *invocation) client() *api.Client {
	c := api.NewClient(inv.dirs.socketPath())
	c.Warn = func(text string) { inv.warn("%s", text) }
	return c
}

// print writes text to stdout, or returns err if that is not nil. On a terminal it escapes control characters.
func (inv *invocation) print(text string, err error) error {
	if err != nil {
		return err
	}
	if inv.onTerminal() {
		text = api.Visible(text)
	}
	_, err = io.WriteString(inv.stdout, text)
	return err
}

// onTerminal reports whether stdout is a terminal.
func (inv *invocation) onTerminal() bool { return isTerminal(inv.stdout) }

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}

// say writes a line to stderr. It escapes control characters, because the line may contain names that other hosts chose.
func (inv *invocation) say(text string) { fmt.Fprintln(inv.stderr, api.Visible(text)) }

func (inv *invocation) warn(format string, args ...any) {
	inv.say(fmt.Sprintf("WARNING: "+format, args...))
}

// isAbsent reports whether the daemon answered 404 Not Found.
func isAbsent(err error) bool {
	se, ok := errors.AsType[*api.StatusError](err)
	return ok && se.Code == http.StatusNotFound
}

// pollUntil calls done at once and then after every interval, until it returns true or ctx ends. It returns the last result of done.
func pollUntil(ctx context.Context, interval time.Duration, done func() bool) bool {
	for !done() {
		if !sleep(ctx, interval) {
			return false
		}
	}
	return true
}

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// alongside calls run in a goroutine. stop cancels the context of run and waits until run has returned.
func alongside(ctx context.Context, run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// untilSignal returns a context that ends on SIGINT or SIGTERM.
func untilSignal(ctx context.Context) (context.Context, context.CancelFunc) {
	return signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
}
