package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/internal/view/render"
)

const (
	// restartTimeout limits how long the daemon may take to restart with the restored state.
	restartTimeout = 20 * time.Second
	// stateCheckTimeout limits how long a daemon that hangs can delay its restart.
	stateCheckTimeout = 2 * time.Second
	// cloneDetectionTime is how long after its first connection a daemon may take to learn that another host runs with the same state.
	cloneDetectionTime = 5 * time.Second
)

func (inv *invocation) backupVerbs() []*cli.Command {
	return []*cli.Command{
		{
			Name: "backup", ArgsUsage: "<file>", Usage: "write this host's state to a file; - is standard output", Action: inv.backup,
			Description: "It holds the host's key and the network's passwords.",
		},
		{
			Name: "restore", ArgsUsage: "<file>", Usage: "restore a host's state from a backup, here or on another machine", Action: inv.restore,
			Description: "The backup replaces the current state, and a running daemon restarts. No other host may still use that state.",
		},
	}
}

// backup writes the state to standard output or to a path.
func (inv *invocation) backup(c *cli.Context) error {
	const onTerminal = "cannot write a backup to a terminal: name a file, or use a pipe (weave backup - | …)"
	path := c.Args().First()
	if path == "-" {
		if inv.OnTerminal() {
			return misused(c.Command, onTerminal)
		}
		if err := fileutil.Restrict(inv.Stdout); err != nil {
			return err
		}
		return inv.copyState(c.Context, inv.Stdout)
	}
	var state strings.Builder // so that a failure leaves an earlier backup alone
	if err := inv.copyState(c.Context, &state); err != nil {
		return err
	}
	switch err := fileutil.WritePrivate(path, state.String()); {
	case errors.Is(err, fileutil.ErrTerminal):
		return misused(c.Command, onTerminal)
	case err != nil:
		return fmt.Errorf("cannot write the backup: %w", err)
	}
	return nil
}

func (inv *invocation) copyState(ctx context.Context, w io.Writer) error {
	err := inv.Client().Backup(ctx, w)
	if !errors.Is(err, client.ErrNotRunning) || !inv.Dirs.Launched() {
		return err
	}
	return node.Backup(inv.Dirs.State, w)
}

// restore replaces the state by a backup. It changes nothing if the backup is invalid.
func (inv *invocation) restore(c *cli.Context) error {
	path := c.Args().First()
	in, err := openInput(c.Context, path)
	if err != nil {
		return err
	}
	defer in.Close()
	backup, err := node.ReadBackup(in)
	if err != nil {
		return notRestored(path, err)
	}
	before, err := client.Get(c.Context, inv.Client(), api.GetReport)
	running := err == nil
	if err != nil && !errors.Is(err, client.ErrNotRunning) {
		return err
	}
	if running && before.Version != api.Version { // it would restart with a format that it may not know
		return notRestored(path, fmt.Errorf("the daemon has version %s, and this program %s: run 'weave stop' first", before.Version, api.Version))
	}
	if err := inv.Dirs.Prepare(); err != nil {
		return inv.Dirs.Explain(err)
	}
	restored, err := node.Restore(inv.Dirs.State, backup)
	if err != nil {
		return notRestored(path, err)
	}
	inv.Say(render.Restored(restored))
	if !running {
		inv.Say("'weave launch --resume' starts weave with this state.")
		return nil
	}
	if err := client.Do(c.Context, inv.Client(), api.Restart, api.None{}); err != nil {
		return err
	}
	return inv.awaitRestored(c.Context, incarnation(before))
}

func notRestored(path string, err error) error {
	return fmt.Errorf("%s cannot be restored, and nothing was changed: %w", path, err)
}

// checkStateFile returns an error if a running daemon has the only usable copy of the state. A daemon repairs its file before it reports.
func (inv *invocation) checkStateFile(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stateCheckTimeout)
	defer cancel()
	if report, ok := inv.Report(ctx); ok && report.DiskFault != "" && !node.HasUsableState(inv.Dirs.State) {
		return fmt.Errorf("the state file is damaged or missing, and the daemon cannot write it anew: %s\n"+
			"weave was not restarted. 'weave backup FILE' saves its state", report.DiskFault)
	}
	return nil
}

// awaitRestored waits until a daemon with another incarnation than was is ready. It fails if that daemon finds a clone of itself in the
// network.
func (inv *invocation) awaitRestored(ctx context.Context, was uint64) error {
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	var met time.Time // when the daemon first had a connection
	for wait.Sleep(ctx, launch.PollInterval) {
		report, ok := inv.Report(ctx)
		switch router := report.Router; {
		case !ok || !report.Ready || incarnation(report) == was:
		case router.CloneOf != "":
			return console.Exit(console.CodeFailed, strings.TrimSpace(router.CloneOf))
		case len(router.Targets) == 0 && len(router.Connections) == 0:
			return nil
		case len(router.Connections) == 0:
		case met.IsZero():
			met = time.Now()
		case time.Since(met) > cloneDetectionTime:
			return nil
		}
	}
	if !met.IsZero() || inv.Running(context.Background()) {
		return nil
	}
	return console.Exit(console.CodeFailed, "the daemon has ended: 'weave log' says why, and 'weave launch --resume' starts it with the restored state")
}

// incarnation returns the daemon's incarnation, which changes with every start.
func incarnation(report api.Report) uint64 {
	for _, peer := range report.Router.Peers {
		if peer.Name == report.Router.Name {
			return peer.UID
		}
	}
	return 0
}
