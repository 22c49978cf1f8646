package cli

import "github.com/urfave/cli/v2"

func (inv *invocation) stopVerbs() []*cli.Command {
	return []*cli.Command{
		{Name: "stop", Usage: "stop the daemon; containers keep their interfaces", Action: inv.stop},
		{
			Name: "reset", Usage: "stop the daemon, and remove everything that weave made on this host",
			Action: func(c *cli.Context) error { return inv.Reset(c.Context, c.Bool("force")) },
			Flags:  []cli.Flag{&cli.BoolFlag{Name: "force", Usage: "even if the daemon is down and cannot hand over its addresses"}},
		},
	}
}

func (inv *invocation) stop(c *cli.Context) error {
	inv.warnProxied(c.Context)
	return inv.Stop(c.Context)
}
