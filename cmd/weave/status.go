package main

import (
	"errors"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
)

func (inv *invocation) statusVerb() *cli.Command {
	return &cli.Command{Name: "status", ArgsUsage: "[targets|connections|peers|dns|ipam|networks]", Usage: "show a summary, or one part in detail", Action: inv.status}
}

func (inv *invocation) psVerb() *cli.Command {
	return &cli.Command{Name: "ps", ArgsUsage: "[<target> ...]", Usage: "list attached containers with their MAC and IP addresses", Action: inv.ps}
}

// status prints the daemon's status. The summary has an empty line before and after it. Every failure has exit code 1.
func (inv *invocation) status(c *cli.Context) error {
	sub := strings.Join(c.Args().Slice(), " ")
	fetch := func() (string, error) { return inv.client().Status(c.Context, sub) }
	if sub == "connections" && inv.onTerminal() {
		fetch = func() (string, error) { return inv.client().ConnectionTable(c.Context) }
	}
	text, err := fetch()
	if err == nil {
		if sub == "" {
			text = "\n" + text + "\n"
		}
		return inv.print(text, nil)
	}
	code, message := inv.outcome(err)
	if code == codeNotFound && sub != "" && sub != "networks" { // a 404 for networks means an older daemon, not a wrong subcommand
		return usageError("Invalid 'weave status' sub-command: "+sub, synopsis(c.Command))
	}
	return &exitError{codeFailed, message}
}

// ps lists attached containers. It prints nothing and succeeds if no daemon was ever launched. If one name is unknown, it prints the others
// and then fails.
func (inv *invocation) ps(c *cli.Context) error {
	text, err := inv.client().Containers(c.Context, c.Args().Slice(), inv.onTerminal())
	if _, refused := errors.AsType[*api.StatusError](err); refused && c.NArg() > 1 {
		for _, name := range c.Args().Slice() {
			if known, err := inv.client().Containers(c.Context, []string{name}, false); err == nil {
				_ = inv.print(known, nil)
			}
		}
	}
	if code, _ := inv.outcome(err); code == codeNoDaemon && !inv.dirs.launched() && inv.otherDaemonHint() == "" {
		return nil
	}
	return inv.print(text, err)
}
