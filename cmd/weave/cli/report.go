package cli

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
)

func (inv *invocation) reportVerbs() []*cli.Command {
	return []*cli.Command{
		{
			Name: "report", Usage: "show everything, as JSON", Action: inv.report,
			Flags: []cli.Flag{&cli.StringFlag{Name: "f", Usage: "fill in a Go `template` instead, such as '{{.Router.Name}}'"}},
		},
		{
			Name: "log", Usage: "show the daemon's log",
			Action: func(c *cli.Context) error { return inv.PrintLog(c.Context, c.Int("n"), c.Bool("f")) },
			Flags: []cli.Flag{
				&cli.BoolFlag{Name: "f", Usage: "keep printing new lines"},
				&cli.IntFlag{Name: "n", Usage: "last `lines` only", Value: -1, DefaultText: "all, 10 with -f"},
			},
		},
		{Name: "version", Usage: "show the version of this program and of the daemon", Action: inv.version},
	}
}

func (inv *invocation) report(c *cli.Context) error {
	if c.IsSet("f") {
		return inv.Print(inv.Client().FormatReport(c.Context, c.String("f")))
	}
	return inv.Print(inv.Client().ReportJSON(c.Context))
}

func (inv *invocation) version(c *cli.Context) error {
	running, err := inv.Client().Version(c.Context)
	if err != nil {
		running = api.Version
	}
	return inv.Print(fmt.Sprintf("weave script %s\nweave %s\n", api.Version, running), nil)
}
