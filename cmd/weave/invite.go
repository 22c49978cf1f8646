package main

import (
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/node/config"
)

func inviteFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "for", Usage: "let in any number of hosts for this `time`, such as 2h", DefaultText: "one host, within a day"},
		&cli.BoolFlag{Name: "cancel", Usage: "withdraw this host's invitations"},
	}
}

// stepBackNote is for a network whose password invite generated. A release without invitations needs one that can be typed.
const stepBackNote = "Nobody knows this password. Before a host goes back to a release without 'weave invite', add one of your own\n" +
	"('weave password add --file FILE'), and launch that release with it."

// invite prints the command for the next host, and nothing else on standard output: it is sent on as it is.
func (inv *invocation) invite(c *cli.Context) error {
	if c.Bool("cancel") {
		if c.NArg() > 0 || c.IsSet("for") {
			return misused(c.Command, "--cancel stands alone")
		}
		return inv.client().CancelInvitations(c.Context)
	}
	first := inv.lacksPassword(c.Context)
	text, err := inv.client().Invite(c.Context, c.Args().Slice(), c.String("for"))
	if err != nil {
		return err
	}
	if first {
		inv.say(firstPasswordNote + "\n" + stepBackNote)
	}
	return inv.print("weave launch --join "+quoted(strings.TrimSpace(text))+"\n", nil)
}

// quoted is an invitation as shells take it: zsh would look for files by the brackets of an IPv6 address.
func quoted(invitation string) string {
	if strings.Contains(invitation, "[") {
		return "'" + invitation + "'"
	}
	return invitation
}

// launchInvitation is what --join says, if it is an invitation.
func launchInvitation(c *cli.Context, passwords []string) (string, error) {
	text := c.String("join")
	if !c.IsSet("join") {
		text = os.Getenv("WEAVE_JOIN")
	}
	switch {
	case text == "" && !c.IsSet("join"):
		return "", nil
	case len(passwords) > 0:
		return "", misused(c.Command, "either --join or a password, not both: the invitation brings the password")
	}
	if err := config.CheckInvitation(text); err != nil {
		return "", misused(c.Command, "--join: "+err.Error())
	}
	return text, nil
}
