package cli

import (
	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/platform/podman"
)

func (inv *invocation) podmanVerb() *cli.Command {
	return &cli.Command{
		Name: "setup-podman", Usage: "install weave's hook and network driver in Podman",
		Action: func(c *cli.Context) error {
			setup := podman.Setup{Streams: inv.Streams, Dirs: &inv.Dirs}
			if c.Bool("remove") {
				inv.warnIdle(c, when("with --remove"), "all")
				return setup.Remove(c.Context, c.String("hooks-dir"))
			}
			return setup.Install(c.Context, c.String("hooks-dir"), c.Bool("all"))
		},
		Flags: []cli.Flag{
			allFlag(), &cli.BoolFlag{Name: "remove", Usage: "undo it"},
			&cli.StringFlag{Name: "hooks-dir", Usage: "write to this `directory`", DefaultText: "where Podman looks"},
		},
	}
}

// podmanCallbacks returns the commands that Podman runs once it is set up.
func (inv *invocation) podmanCallbacks() []*cli.Command {
	return []*cli.Command{
		{
			Name: "oci-hook", Hidden: true, Usage: "what Podman runs",
			Action: func(c *cli.Context) error {
				return podman.RunHook(c.Context, inv.Streams, inv.Dirs, c.String("stage"), c.Bool("all"))
			},
			Flags: []cli.Flag{allFlag(), &cli.StringFlag{Name: "stage", Usage: "`when` it runs"}},
		},
		{
			Name: podman.PluginVerb, Hidden: true, Usage: "what Podman runs for networks", ArgsUsage: "<command> [<argument> ...]",
			Action: func(c *cli.Context) error {
				return podman.RunPlugin(c.Context, inv.Streams, inv.Dirs, c.Args().Slice())
			},
		},
	}
}

// allFlag returns the flag that setup-podman and oci-hook share.
func allFlag() cli.Flag {
	return &cli.BoolFlag{Name: "all", Usage: "all containers with a network, not only those that ask for it"}
}
