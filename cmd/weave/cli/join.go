package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/internal/view/render"
)

// joinTimeout limits the wait for the first connection, and that for the networks.
const joinTimeout = 10 * time.Second

const (
	textNotJoined = "this host has not joined"
	textAsBefore  = "\nweave runs as before"
)

func (inv *invocation) joinVerb() *cli.Command {
	others := slices.DeleteFunc(launchFlags(), func(f cli.Flag) bool { return f.Names()[0] == "force" })
	return &cli.Command{
		Name: "join", ArgsUsage: "<invitation>", Usage: "join a network, with an invitation from one of its hosts", Action: inv.join,
		Flags: append(hidden(others), &cli.BoolFlag{Name: "force", Usage: "even if containers here conflict, or this host is in another network"}),
		Description: "Starts weave, or restarts it with its options. It also takes those of 'weave launch', such as --runtime=podman.\n" +
			"This host takes the network's range, policy and networks. In a conflict, only its own give way.\n" +
			"A dead host that had this host's name and address is removed.",
	}
}

// join launches the daemon with an invitation, and waits until it is in the network.
func (inv *invocation) join(c *cli.Context) error {
	invitation := c.Args().First()
	if err := config.CheckInvitation(invitation); err != nil {
		return misused(c.Command, err.Error())
	}
	var args []string
	for _, f := range launchFlags() {
		if name := f.Names()[0]; c.IsSet(name) {
			for _, value := range flagValues(c, f) {
				args = append(args, "--"+name+"="+value)
			}
		}
	}
	args = append(args, "--join="+invitation)
	if inv.Dirs.Launched() {
		args = append(args, "--resume")
	}
	running := inv.Running(c.Context)
	if running {
		if err := inv.stopToJoin(c, args); err != nil {
			return err
		}
	}
	joiner := *inv
	joiner.Stdout = io.Discard
	previous := joiner
	err := joiner.asLaunch(c.Context, joiner.launch, args...)
	if err == nil {
		if err := inv.concludeJoin(c); err == nil || c.Context.Err() == nil {
			return err
		}
		return errors.New("interrupted, but this host has joined: see 'weave status'")
	}
	if !running {
		return err
	}
	_, why := inv.outcome(err)
	previous.Stderr, previous.file.continued = io.Discard, true
	if err := previous.resume(context.WithoutCancel(c.Context), previous.launch); err != nil {
		inv.Say(why + "\nweave does not start as before either:")
		return err
	}
	return errors.New(why + textAsBefore)
}

// stopToJoin stops the daemon, unless a launch with args would be refused or would cut this host off from another network.
func (inv *invocation) stopToJoin(c *cli.Context, args []string) error {
	list, _ := inv.listHosts(c.Context) // a daemon that does not answer cannot tell
	if list.Refused {
		return errors.New("this host was removed from its network: run 'weave leave' first")
	}
	_, addresses, _ := strings.Cut(strings.TrimSpace(c.Args().First()), "@")
	invites := func(h api.ListedHost) bool { return slices.ContainsFunc(strings.Split(addresses, ","), h.Is) }
	if up := otherHosts(list, isUp); len(up) > 0 && len(otherHosts(list, invites)) == 0 && !c.Bool("force") {
		return fmt.Errorf("this host is in a network with %s, and the invitation has the address of none of them: run 'weave leave' first, or use --force", api.Listed(up))
	}
	if _, err := inv.InUnit(c.Context); err != nil {
		return err
	}
	checker := *inv
	checker.Stderr = io.Discard // the launch has the same warnings
	if err := checker.asLaunch(c.Context, checker.checkOptions, args...); err != nil {
		return err
	}
	// The launch compares too. It alone can with options that change the result.
	if !slices.ContainsFunc([]string{"force", "ipalloc-range", "ipalloc-default-subnet", "name", "host", configFlag}, c.IsSet) {
		err := client.Do(c.Context, inv.Client(), api.CheckJoin, api.JoinRequest{Invitation: c.Args().First()})
		if api.KindOf(err) == api.KindInvalid {
			return errors.New(err.Error() + "\n" + textNotJoined + textAsBefore)
		}
	}
	if c.Context.Err() != nil {
		return errors.New("interrupted" + textAsBefore)
	}
	_, err := inv.StopUntilBoot(context.WithoutCancel(c.Context))
	return err
}

// concludeJoin waits for the other hosts, and removes a dead one that this host replaces.
func (inv *invocation) concludeJoin(c *cli.Context) error {
	ctx, cancel := context.WithTimeout(c.Context, joinTimeout)
	defer cancel()
	var report api.Report
	wait.Until(ctx, launch.PollInterval, func() bool {
		report, _ = inv.Report(c.Context)
		return len(report.Router.Peers) > 1 && slices.ContainsFunc(report.Router.Connections, func(c api.Connection) bool { return c.State == api.StateEstablished })
	})
	if len(report.Router.Peers) < 2 {
		return errors.New(render.Lines(api.Texts(report.Problems)) + "This host has the password, but no connection yet. It keeps trying")
	}
	list, err := inv.listHosts(c.Context)
	if err != nil {
		return err
	}
	self := list.Hosts[0]
	for _, h := range list.Hosts[1:] {
		switch {
		case h.Replaced:
			err = errors.Join(err, inv.removeHost(c, h))
		case h.NickName == self.NickName && h.Missed():
			inv.Warn("another host called %s is down. If this one replaces it, run 'weave remove %s'", h.NickName, h.Name)
		}
	}
	if err := inv.awaitNetworks(c.Context); err != nil {
		inv.Warn("this host may lack networks of the others (%v): compare 'weave status networks' before you start containers", err)
	}
	report, _ = inv.Report(c.Context)
	for _, p := range report.Problems {
		if slices.Contains([]api.ProblemKind{api.ProblemDisagreement, api.ProblemDuplicate, api.ProblemSubnet, api.ProblemInterface}, p.Kind) {
			inv.Warn("%s", p)
		}
	}
	return inv.Print(render.OneLine(self.Label()+" has joined "+api.Listed(otherHosts(list, isUp)))+".\n", err)
}

// awaitNetworks waits until this host and its Docker have the networks of all others. Those of an absent host take seconds to arrive, and
// Compose would meanwhile create them anew, with other subnets.
func (inv *invocation) awaitNetworks(ctx context.Context) error {
	parts, err := client.Call(ctx, inv.Client(), api.GetParts, api.PartRequest{Part: "networks", Form: api.FormJSON})
	if err != nil {
		return err
	}
	var missing []string
	for _, p := range parts {
		missing = append(missing, namesOfRows(p)...)
	}
	limited, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	if !wait.Until(limited, launch.PollInterval, func() bool {
		report, _ := inv.Report(ctx)
		missing = slices.DeleteFunc(missing, func(name string) bool { return checkNetwork(report, name) == nil })
		return len(missing) == 0
	}) {
		return errors.New(missing[0] + " has not arrived")
	}
	return client.Do(ctx, inv.Client(), api.SyncNetworks, api.None{})
}
