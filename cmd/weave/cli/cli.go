package cli

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/platform/podman"
	"weave.example/weave/internal/tool/migrate"
	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/internal/view/console"
)

// An invocation is one run of the command line.
type invocation struct {
	launch.Host
	file settings     // what launch took from its configuration file and the environment
	unit *launch.Unit // where launch runs the daemon, or nil
}

// Main runs the arguments after the program's name and returns the exit code. It finds the directories of host itself.
func Main(ctx context.Context, host launch.Host, args []string) int {
	inv := &invocation{Host: host}
	inv.Podman = &podman.Setup{Streams: inv.Streams, Dirs: &inv.Dirs}
	return inv.run(ctx, args)
}

// usageError returns the error for an invalid command line: what is wrong, and what to write instead.
func usageError(reason, remedy string) error { return errors.New(reason + "\n" + remedy) }

// removedVerbs lists the commands that Weave Net 2.0 removed. Users still type them.
var removedVerbs = []string{
	"start", "launch-router", "stop-router", "launch-proxy", "stop-proxy", "launch-plugin",
	"stop-plugin",
}

// anyDaemonVerbs lists the commands that work beside an outdated daemon. So do the hidden ones, which engines and units run.
var anyDaemonVerbs = []string{"stop", "version", "log", "lab"}

// run executes the arguments after the program's name and returns the exit code.
func (inv *invocation) run(ctx context.Context, args []string) int {
	if len(args) > 0 && args[0] == "--local" { // made Weave Net's script run outside a container; it has no effect here
		args = args[1:]
	}
	code, text := inv.outcome(inv.dispatch(ctx, args))
	if text != "" {
		inv.Say(spelling.Explain(text, strings.Join(args, " ")))
	}
	return code
}

func (inv *invocation) dispatch(ctx context.Context, args []string) error {
	app := newApp(inv.verbs(), inv.Stderr)
	if len(args) == 0 {
		return console.Exit(console.CodeFailed, overview(app))
	}
	verb, rest := args[0], args[1:]
	switch verb {
	case "help", "--help", "-h":
		return inv.help(app, rest)
	case "--version":
		verb = "version"
	}
	if slices.Contains(removedVerbs, verb) || verb == "run" && isOldRun(rest) || verb == "restart" && len(rest) > 0 && !isHelpFlag(rest[0]) {
		text := "The 'weave " + verb + "' command has been removed as of Weave Net version 2.0\nPlease see release notes for further information"
		if verb == "run" {
			text += runHint(app.Command(verb), rest, console.IsTerminal(inv.Stderr))
		}
		if verb == "restart" {
			text += "\nWithout arguments, 'weave restart' restarts the daemon. To change an option: weave stop; weave launch --resume OPTION"
		}
		return console.Exit(console.CodeFailed, text)
	}
	v := app.Command(verb)
	if v == nil {
		return unknownVerb(app, verb)
	}
	line, err := normalize(v, rest)
	if asked, ok := errors.AsType[helpRequest](err); ok {
		return inv.Print(helpOn(asked.topic), nil)
	}
	if err != nil {
		return err
	}
	for _, why := range doubtfulFlags(v, line) {
		inv.Warn("%s", why)
	}
	if inv.Dirs, err = launch.FindDirs(); err != nil && verb != "lab" { // a lab has no directories
		return err
	}
	if !v.Hidden && !slices.Contains(anyDaemonVerbs, v.Name) {
		if err := inv.RefuseOutdated(ctx); err != nil {
			return err
		}
	}
	if v.Name == "launch" || v.Name == "join" || v.Name == "restore" { // these create state
		if err := inv.ClaimState(); err != nil {
			return err
		}
	}
	return app.RunContext(ctx, line)
}

// help prints the help of the named command or subcommand, or the overview, to standard output.
func (inv *invocation) help(app *cli.App, args []string) error {
	if len(args) == 0 || isHelpFlag(args[0]) {
		return inv.Print(overview(app), nil)
	}
	v := app.Command(args[0])
	if v == nil {
		return unknownVerb(app, args[0])
	}
	return inv.Print(helpOn(helpTopic(v, args[1:])), nil)
}

// outcome maps an error to the exit code and the text on stderr that Weave Net's users expect.
func (inv *invocation) outcome(err error) (code int, text string) {
	if err == nil {
		return 0, ""
	}
	if e, ok := errors.AsType[*console.ExitError](err); ok {
		return e.Code, strings.TrimSuffix(e.Text, "\n")
	}
	if e, ok := errors.AsType[*api.Error](err); ok {
		switch {
		case e.Kind == api.KindUnsupported:
			return console.CodeNotFound, e.Text
		case e.Kind == api.KindNotFound:
			return console.CodeNotFound, ""
		}
		return console.CodeFailed, e.Text
	}
	if errors.Is(err, client.ErrNotRunning) {
		if obstacle := migrate.Obstacle(context.Background(), inv.Dirs, ""); obstacle != nil {
			return console.CodeNoDaemon, obstacle.Error()
		}
		return console.CodeNoDaemon, inv.Absence()
	}
	return console.CodeFailed, err.Error()
}

// verbs returns all commands, in the order of the help. Each subject defines its commands in its own file.
func (inv *invocation) verbs() []*cli.Command {
	return slices.Concat(
		under("Daemon", inv.launchVerb(), inv.checkVerb(), inv.kubeVerb()),
		under("Daemon", inv.stopVerbs()...),
		under("Daemon", inv.backupVerbs()...),
		under("Daemon", inv.migrateVerb()),
		under("Peers", inv.memberVerbs()...),
		under("Peers", inv.peerVerbs()...),
		inv.notOnGateway(
			under("Containers", inv.attachVerbs()...),
			under("Containers", inv.runVerb(), inv.psVerb()),
			under("Containers", inv.dockerVerbs()...),
			under("Containers", inv.podmanVerb(), inv.cniVerb()),
			under("Host and network", inv.hostVerbs()...),
		),
		under("Access", inv.policyVerb(), inv.clientVerb()),
		inv.notOnGateway(under("Names", inv.nameVerbs()...)),
		under("Testing", inv.labVerb(applyToLab)),
		under("Status", inv.statusVerb(), inv.uiVerb(), inv.topVerb(), inv.flowsVerb(), inv.traceVerb(), inv.captureVerb()),
		under("Status", inv.reportVerbs()...),
		under("Status", helpVerb()),
		inv.completionVerbs(),
		inv.podmanCallbacks(),
		[]*cli.Command{inv.managedVerb(), inv.systemdVerb()},
	)
}

// Commands returns the definitions of all commands, for inspection only.
func Commands() []*cli.Command { return new(invocation).verbs() }
