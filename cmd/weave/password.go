package main

import (
	"context"
	"fmt"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/node/config"
)

// Notes on what a password does to the kernel path: at launch, and in a running network.
const (
	passwordNote = "With a password the whole network leaves the clear kernel path: traffic is encrypted, which is slower.\n" +
		"'weave status connections' shows the path to each host."
	firstPasswordNote = "The network has a password now, so all its hosts leave the clear kernel path for user space, which is slower.\n" +
		"Launch them again to get the kernel path back, encrypted by IPsec or WireGuard."
)

// lacksPassword reports whether a daemon runs without a password.
func (inv *invocation) lacksPassword(ctx context.Context) bool {
	list, err := inv.client().Passwords(ctx)
	return err == nil && list == ""
}

// addPassword adds a password, and says what follows if it is the network's first.
func (inv *invocation) addPassword(ctx context.Context, password string) error {
	first := inv.lacksPassword(ctx)
	err := inv.client().AddPassword(ctx, password)
	if err == nil && first {
		inv.say(firstPasswordNote)
	}
	return err
}

// notePassword says what a password given to launch does to the kernel path. It prints on a terminal only: scripts launch
// with the same password every time, and nothing is wrong.
func (inv *invocation) notePassword(cfg config.Config) {
	if len(cfg.Passwords) > 0 && !cfg.NoFast && !cfg.Rootless && isTerminal(inv.stderr) {
		inv.say(passwordNote)
	}
}

// passwordFlags are those of the password verb.
func passwordFlags() []cli.Flag {
	return []cli.Flag{&cli.StringFlag{Name: "file", Usage: "`file` with the password to add or retire; - is standard input"}}
}

// passwordVerbs change or list what the running daemon accepts. A password on the command line can be seen by others of
// the machine, one in a file or on standard input cannot.
func (inv *invocation) passwordVerbs() []*cli.Command {
	change := func(call func(context.Context, string) error) cli.ActionFunc {
		return func(c *cli.Context) error {
			word, err := onePassword(c)
			if err != nil {
				return err
			}
			return call(c.Context, word)
		}
	}
	retire := func(ctx context.Context, which string) error { return inv.client().RetirePassword(ctx, which) }
	return []*cli.Command{
		{Name: "add", ArgsUsage: "[<password>]", Usage: "accept another password", Action: change(inv.addPassword)},
		{Name: "retire", ArgsUsage: "[<password>|<id>]", Usage: "stop accepting a password", Action: change(retire)},
		{Name: "list", Usage: "list accepted passwords, and how many peers accept each", Action: func(c *cli.Context) error {
			if c.IsSet("file") {
				return misused(c.Command, "--file is for add and retire")
			}
			return inv.print(inv.client().Passwords(c.Context))
		}},
	}
}

// onePassword is the one that the command names, itself or by --file.
func onePassword(c *cli.Context) (string, error) {
	switch {
	case !c.IsSet("file") && c.NArg() == 0:
		return "", misused(c.Command, "<password> or --file is missing")
	case !c.IsSet("file"):
		return c.Args().First(), nil
	case c.NArg() > 0:
		return "", misused(c.Command, "either <password> or --file, not both")
	}
	words, err := readPasswords(c, c.String("file"))
	if err != nil {
		return "", err
	}
	if len(words) != 1 {
		return "", fmt.Errorf("%s holds %d passwords, should be one", c.String("file"), len(words))
	}
	return words[0], nil
}
