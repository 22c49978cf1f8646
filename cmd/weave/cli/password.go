package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/textfile"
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
	lines, err := readPasswords(c, c.String("file"))
	if err != nil {
		return "", err
	}
	words, doubts := config.SiftPasswords(c.String("file"), lines)
	if len(words) != 1 {
		return "", fmt.Errorf("%s holds %d passwords, should be one", c.String("file"), len(words))
	}
	for _, d := range doubts {
		if !d.Comment && c.Command.Name != "retire" {
			fmt.Fprintln(c.App.ErrWriter, "WARNING:", render.Visible(d.Warning))
		}
	}
	return words[0], nil
}

const maxPasswordFile = 64 << 10 // bytes

// launchPasswords is like givenPasswords, without the doubts.
func launchPasswords(c *cli.Context) ([]string, error) {
	passwords, _, err := givenPasswords(c)
	return passwords, err
}

// givenPasswords returns the passwords from --password and --password-file or, without those, from WEAVE_PASSWORD.
func givenPasswords(c *cli.Context) (passwords []string, doubts []config.Doubt, err error) {
	for _, p := range c.StringSlice("password") {
		lines := passwordLines(p)
		switch {
		case len(lines) > 1:
			return nil, nil, errors.New("a password must be one line")
		case len(lines) == 0:
			return nil, nil, errors.New("--password is empty: check the variable that it comes from, or leave the flag out to use no password")
		}
		passwords = append(passwords, lines...)
	}
	if c.IsSet("password-file") {
		path := c.String("password-file")
		lines, err := readPasswords(c, path)
		if err != nil {
			return nil, nil, err
		}
		if path == "-" {
			path = "standard input"
		}
		lines, doubts = config.SiftPasswords(path, lines)
		passwords = append(passwords, lines...)
	}
	if len(passwords) > 0 {
		return passwords, doubts, nil
	}
	if passwords = passwordLines(os.Getenv("WEAVE_PASSWORD")); len(passwords) > 1 { // the text of a file
		passwords, doubts = config.SiftPasswords("WEAVE_PASSWORD", passwords)
	}
	return passwords, doubts, nil
}

// doubts returns a doubt for each password in the configuration file that seems to end in a comment.
func (s settings) doubts() (all []config.Doubt) {
	for _, one := range s.used {
		if one.name == "password" && !one.quoted && config.HasComment(one.value) {
			all = append(all, config.Doubt{Text: one.value, Warning: fmt.Sprintf(
				"%s line %d: what looks like a comment is part of the password. To keep it so, put the whole value in quotes", s.path, one.line)})
		}
	}
	return all
}

// readPasswords returns the non-blank lines of a password file. The path "-" means standard input. A blank file is an error.
func readPasswords(c *cli.Context, path string) ([]string, error) {
	raw, err := readInput(path, maxPasswordFile)
	if err != nil {
		return nil, fmt.Errorf("cannot read the password file: %w", err)
	}
	text, err := textfile.Decode(raw)
	if err != nil && strings.Contains(text, "\x00") {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if err != nil { // only a warning: earlier releases accepted these bytes, and networks may depend on them
		fmt.Fprintf(c.App.ErrWriter, "WARNING: %s: %v; otherwise hosts that get the password as typed text refuse this host\n", path, err)
	}
	if strings.HasPrefix(string(raw), textfile.Mark) { // earlier releases counted the mark as part of the first password
		text = textfile.Mark + text
	}
	lines := passwordLines(text)
	if len(lines) == 0 {
		return nil, fmt.Errorf("%s holds no password", path)
	}
	return lines, nil
}

// passwordLines returns the lines of text that are not blank.
func passwordLines(text string) []string {
	var out []string
	for _, line := range strings.FieldsFunc(text, func(r rune) bool { return r == '\r' || r == '\n' }) {
		if strings.TrimSpace(strings.TrimPrefix(line, textfile.Mark)) != "" {
			out = append(out, line)
		}
	}
	return out
}
