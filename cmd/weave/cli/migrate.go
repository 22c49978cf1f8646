package cli

import (
	"os"
	"slices"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/tool/migrate"
	"weave.example/weave/internal/util/spelling"
)

func (inv *invocation) migrateVerb() *cli.Command {
	open, _ := spelling.Switch(os.Getenv("WEAVE_OPEN"))
	return &cli.Command{
		Name: "migrate", Usage: "take this host over from Weave Net; containers keep running", Action: inv.migrate,
		Description: "Run it on all hosts at once. Or make one host the gateway, move the others one by one, and that host last.\n" +
			"If Weave Net has no password, set WEAVE_PASSWORD, the same on all hosts. After an interruption, run it again.",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "dry-run", Usage: "print what it found and what it would do"},
			&cli.BoolFlag{Name: "gateway", Usage: "stay on Weave Net, and connect it with the hosts that have moved"},
			&cli.BoolFlag{Name: "back", Usage: "return this host to Weave Net"},
			&cli.BoolFlag{Name: "finish", Usage: "remove what is left of Weave Net; there is no way back then"},
			&cli.BoolFlag{Name: "open", Usage: "stay without a password: anyone who reaches a host can join", DefaultText: "off, or $WEAVE_OPEN", Value: open},
		},
	}
}

func (inv *invocation) migrate(c *cli.Context) error {
	m := migrate.Command{
		Back: c.Bool("back"), Gateway: c.Bool("gateway"), Finish: c.Bool("finish"), DryRun: c.Bool("dry-run"), Docker: dockerEndpoint(),
		Password: os.Getenv("WEAVE_PASSWORD"), Open: c.Bool("open"),
		Confirm: func() bool { return inv.goOn(c.Context) },
	}
	if m.Finish && (m.Back || m.Gateway) {
		return usageError("--finish removes Weave Net, which --back and --gateway need", "Give only one of them.")
	}
	return m.Run(c.Context, &inv.Host)
}

// notOnGateway joins lists of commands, and makes them fail on the gateway of a migration, whose containers and names belong to Weave Net.
func (inv *invocation) notOnGateway(lists ...[]*cli.Command) []*cli.Command {
	verbs := slices.Concat(lists...)
	for _, v := range verbs {
		v.Before = func(*cli.Context) error { return migrate.CheckContainers(inv.Dirs) }
	}
	return verbs
}
