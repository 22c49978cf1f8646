package cli

import (
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/fileutil"
)

func (inv *invocation) inviteVerb() *cli.Command {
	return &cli.Command{
		Name: "invite", ArgsUsage: "[<address> ...]", Usage: "print the command with which another host joins",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "for", Usage: "let in any number of hosts for this `time`, such as 2h", DefaultText: "one host, within a day"},
			&cli.BoolFlag{Name: "cancel", Usage: "withdraw this host's invitations"},
		},
		Description: "<address> is where the new host reaches this one. If the network has no password, this generates one.\n" +
			"In a pipe the command is 'weave launch --join'.",
		Action: inv.invite,
	}
}

// invite prints the command with which another host joins. Nothing else goes to standard output, so that users can pass it on unchanged.
func (inv *invocation) invite(c *cli.Context) error {
	if c.Bool("cancel") {
		if c.NArg() > 0 || c.IsSet("for") {
			return misused(c.Command, "--cancel takes no addresses and no --for")
		}
		return client.Do(c.Context, inv.Client(), api.CancelInvitations, api.None{})
	}
	q := api.InviteRequest{Addresses: c.Args().Slice()}
	if text := c.String("for"); text != "" {
		if err := q.For.Set(text); err != nil {
			return err
		}
	} else {
		inv.warnIdle(c, when("without a time, so one host may join, within a day"), "for")
	}
	if err := fileutil.Restrict(inv.Stdout); err != nil {
		return err
	}
	first := inv.lacksPassword(c.Context)
	invitation, err := client.Call(c.Context, inv.Client(), api.Invite, q)
	if err != nil {
		return err
	}
	if first {
		inv.Say(firstPasswordNote)
	}
	command := "weave launch --join " // scripts take it apart
	if inv.OnTerminal() {
		command = "weave join "
	}
	return inv.Print(command+quoted(invitation)+"\n", nil)
}

// quoted quotes an invitation for the shell if needed. zsh would expand the brackets of an IPv6 address as a file pattern.
func quoted(invitation string) string {
	if strings.Contains(invitation, "[") {
		return "'" + invitation + "'"
	}
	return invitation
}

// launchInvitation returns the checked invitation from --join or WEAVE_JOIN, or "" if there is none.
func launchInvitation(c *cli.Context, passwords []string) (string, error) {
	text := c.String("join")
	if !c.IsSet("join") {
		text = os.Getenv("WEAVE_JOIN")
	}
	switch {
	case text == "" && !c.IsSet("join"):
		return "", nil
	case len(passwords) > 0:
		return "", config.CausedBy(misused(c.Command, "either --join or a password, not both: the invitation brings the password"), "join", "password", "password-file")
	}
	if err := config.CheckInvitation(text); err != nil {
		return "", misused(c.Command, "--join: "+err.Error())
	}
	return text, nil
}
