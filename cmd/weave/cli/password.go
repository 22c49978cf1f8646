package cli

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/view/render"
)

// firstPasswordNote says what the first password of a running network does.
const firstPasswordNote = "The network has a password now, and its hosts encrypt their traffic."

// lacksPassword reports whether a daemon runs without a password.
func (inv *invocation) lacksPassword(ctx context.Context) bool {
	list, err := client.Get(ctx, inv.Client(), api.ListPasswords)
	return err == nil && len(list) == 0
}

// addPassword adds a password. If it is the network's first, addPassword says so.
func (inv *invocation) addPassword(ctx context.Context, password string) error {
	first := inv.lacksPassword(ctx)
	err := client.Do(ctx, inv.Client(), api.AddPassword, api.PasswordRequest{Password: password})
	if err == nil && first {
		inv.Say(firstPasswordNote)
	}
	return err
}

func (inv *invocation) passwordVerb() *cli.Command {
	return &cli.Command{
		Name: "password", Usage: "change the network's password without downtime", Subcommands: inv.passwordSubcommands(),
		Flags: []cli.Flag{&cli.StringFlag{Name: "file", Usage: "`file` with the password to add or retire; - is standard input"}},
	}
}

// passwordSubcommands returns the subcommands of password. They take --file because other local users can see a password on the command line.
func (inv *invocation) passwordSubcommands() []*cli.Command {
	change := func(call func(context.Context, string) error) cli.ActionFunc {
		return func(c *cli.Context) error {
			word, err := onePassword(c)
			if err != nil {
				return err
			}
			return call(c.Context, word)
		}
	}
	retire := func(ctx context.Context, which string) error {
		return client.Do(ctx, inv.Client(), api.RetirePassword, api.PasswordRequest{Password: which})
	}
	return []*cli.Command{
		inv.rotateVerb(),
		{Name: "add", ArgsUsage: "[<password>]", Usage: "accept another password on this host", Action: change(inv.addPassword)},
		{Name: "retire", ArgsUsage: "[<password>|<id>]", Usage: "stop accepting a password on this host", Action: change(retire)},
		listing(&cli.Command{
			Name: "list", Aliases: []string{"ls"}, Usage: "list the passwords that any host accepts",
			Action: func(c *cli.Context) error {
				list, err := client.Get(c.Context, inv.Client(), api.ListPasswords)
				if err != nil {
					return err
				}
				if inv.OnTerminal() && len(list) > 0 {
					defer inv.warnOfAbsent(c.Context)
				}
				return printList(inv, c, list, render.Passwords(list, inv.form()))
			},
		}),
	}
}

// warnOfAbsent names the hosts whose passwords are not known.
func (inv *invocation) warnOfAbsent(ctx context.Context) {
	list, _ := inv.listHosts(ctx) // only for the warning
	if absent := otherHosts(list, api.ListedHost.Missed); len(absent) > 0 {
		inv.Warn("these hosts are absent, and may accept other passwords: %s", api.Listed(absent))
	}
}

// onePassword returns the password from the argument or from --file.
func onePassword(c *cli.Context) (string, error) {
	switch {
	case !c.IsSet("file") && c.NArg() == 0:
		return "", misused(c.Command, "<password> or --file is missing")
	case !c.IsSet("file"):
		return c.Args().First(), nil
	case c.NArg() > 0:
		return "", misused(c.Command, "either <password> or --file, not both")
	}
	passwords, err := readPasswords(c.Context, c.String("file"))
	if err != nil {
		return "", err
	}
	if len(passwords) != 1 {
		return "", fmt.Errorf("%s holds %d passwords, should be one", inputName(c.String("file")), len(passwords))
	}
	return passwords[0], nil
}

// setPasswords sets the passwords of a launch. A launch in the foreground may be a service that starts at boot, and a refusal would cut
// its host off. So it leaves a refused password file to the daemon, which may have stored passwords.
func setPasswords(c *cli.Context, cfg *config.Config) (err error) {
	cfg.Passwords, err = launchPasswords(c)
	fault, refused := errors.AsType[config.PasswordFileError](err)
	if refused && c.Bool("foreground") && (launch.Dirs{State: cfg.Paths.State}).Launched() {
		cfg.PasswordFault = fault.Error()
		return nil
	}
	return config.CausedBy(err, "password", "password-file")
}

// launchPasswords returns the passwords from --password and --password-file or, without those, from WEAVE_PASSWORD.
func launchPasswords(c *cli.Context) (passwords []string, _ error) {
	for _, p := range c.StringSlice("password") {
		lines := config.PasswordLines(p)
		switch {
		case len(lines) > 1:
			return nil, errors.New("a password must be one line")
		case len(lines) == 0:
			return nil, errors.New("--password is empty: check the variable that it comes from, or leave the flag out")
		}
		passwords = append(passwords, lines...)
	}
	if c.IsSet("password-file") {
		more, err := readPasswords(c.Context, c.String("password-file"))
		if err != nil {
			return nil, err
		}
		passwords = append(passwords, more...)
	}
	if len(passwords) > 0 {
		return passwords, nil
	}
	const variable = "WEAVE_PASSWORD"
	passwords = config.PasswordLines(os.Getenv(variable))
	if len(passwords) > 1 { // the text of a file
		return config.ParsePasswords(variable, []byte(os.Getenv(variable)))
	}
	return passwords, nil
}

// readPasswords returns the passwords in a file, or in standard input for "-". A blank file is an error.
func readPasswords(ctx context.Context, path string) ([]string, error) {
	raw, err := readInput(ctx, path, config.MaxPasswordFile)
	if err != nil {
		return nil, fmt.Errorf("cannot read the password file: %w", err)
	}
	passwords, err := config.ParsePasswords(inputName(path), raw)
	if err == nil && len(passwords) == 0 {
		return nil, fmt.Errorf("%s holds no password", inputName(path))
	}
	return passwords, err
}
