package cli

import (
	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/view/console"
)

// systemdVerb returns the commands that the units and the packages' scripts run.
func (inv *invocation) systemdVerb() *cli.Command {
	condition := func(holds func() bool) cli.ActionFunc {
		return func(*cli.Context) error {
			if !holds() {
				return console.Exit(console.CodeFailed, "")
			}
			return nil
		}
	}
	return &cli.Command{Name: "systemd", Hidden: true, Usage: "what the units and the packages' scripts run", Subcommands: []*cli.Command{
		{Name: "at-boot", Usage: "succeed if a launch is to come back", Action: condition(inv.DueAtBoot)},
		{Name: "after-upgrade", Usage: "succeed if the unit is to take over from an outdated daemon", Action: condition(inv.DueAfterUpgrade)},
		{Name: "session", Usage: "keep a login session open while the unit runs", Action: func(c *cli.Context) error {
			inv.KeepSession(c.Context)
			return nil
		}},
		{Name: "docker", Usage: "answer Docker in front of the daemon", Action: func(c *cli.Context) error { return inv.Front(c.Context) }},
	}}
}
