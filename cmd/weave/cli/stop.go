package cli

import (
	"cmp"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/migrate"
)

func (inv *invocation) stopVerbs() []*cli.Command {
	return []*cli.Command{
		{Name: "stop", Usage: "stop the daemon; containers keep their interfaces", Action: inv.stop},
		{
			Name: "reset", Usage: "stop the daemon, and remove everything that weave made on this host",
			Action: inv.reset,
			Flags:  []cli.Flag{&cli.BoolFlag{Name: "force", Usage: "even if the daemon is down and cannot hand over its addresses"}},
		},
	}
}

func (inv *invocation) stop(c *cli.Context) error {
	inv.warnProxied(c.Context)
	return inv.Stop(c.Context)
}

func (inv *invocation) reset(c *cli.Context) error {
	if err := cmp.Or(migrate.CheckFinished(inv.Dirs), migrate.Obstacle(c.Context, inv.Dirs, dockerEndpoint())); err != nil {
		return err
	}
	return inv.Reset(c.Context, c.Bool("force"))
}
