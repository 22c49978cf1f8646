package cli

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/view/render"
)

func (inv *invocation) rotateVerb() *cli.Command {
	return &cli.Command{
		Name: "rotate", Usage: "give all hosts a new password, and retire the others everywhere", Action: inv.rotate,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "file", Usage: "`file` with the new password; - is standard input", DefaultText: "one that nobody sees"},
			&cli.BoolFlag{Name: "renew-clients", Usage: "remove all clients, and print the commands that add them again"},
			&cli.BoolFlag{Name: "force", Usage: "even if that locks absent hosts out"},
		},
		Description: "Open invitations end. Clients keep their files.\nA stolen host could pose as the network to them, so renew them after a theft.",
	}
}

// rotate changes the password of all hosts. It says beforehand what becomes of the clients.
func (inv *invocation) rotate(c *cli.Context) (err error) {
	q, renew := api.RotateRequest{Force: c.Bool("force")}, c.Bool("renew-clients")
	if c.IsSet("file") {
		if q.Password, err = onePassword(c); err != nil {
			return err
		}
	}
	clients, err := client.Get(c.Context, inv.Client(), api.ListClients)
	if err != nil {
		return err
	}
	var names []string
	for _, one := range clients {
		names = append(names, one.Name)
	}
	switch {
	case len(clients) == 0:
	case renew:
		inv.Say("These clients will need new files: " + api.Listed(names) + ".")
	default:
		inv.Say("These clients keep their files: " + api.Listed(names) + ". If a host was stolen, they need new ones: use --renew-clients.")
	}
	done, err := client.Call(c.Context, inv.Client(), api.RotatePassword, q)
	if err != nil {
		return err
	}
	if err := inv.Print("The new password is the only one on "+render.Count(done.Hosts, "host")+". New hosts need a new invitation.\n", nil); err != nil || !renew {
		return err
	}
	for _, one := range clients {
		err := client.Do(c.Context, inv.Client(), api.RemoveClient, api.ClientName{Name: one.Name})
		if err := inv.Print(renewal(one, time.Now()), err); err != nil {
			return err
		}
	}
	return nil
}

// renewal says that a client is removed, with the command that adds it again if it had access.
func renewal(c api.ClientStatus, now time.Time) string {
	if c.State == api.ClientDisabled || c.State == api.ClientExpired {
		return fmt.Sprintf("%s was %s, and is removed.\n", c.Name, c.State)
	}
	words := []string{"weave client add", c.Name}
	for _, n := range c.Networks {
		words = append(words, "--network", n.Name)
	}
	for _, route := range c.Routes {
		words = append(words, "--route", route.String())
	}
	if c.Subnet.IsValid() {
		words = append(words, "--subnet", c.Subnet.String())
	}
	if c.Exit {
		words = append(words, "--exit")
	}
	if !c.Expires.IsZero() {
		words = append(words, fmt.Sprintf("--expires %.0fh", math.Ceil(c.Expires.Sub(now).Hours())))
	}
	return fmt.Sprintf("%s is removed. For its new file:\n  %s > %[1]s.conf\n", c.Name, render.OneLine(strings.Join(words, " ")))
}
