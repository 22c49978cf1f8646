package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/tool/migrate"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/internal/view/render"
)

func (inv *invocation) memberVerbs() []*cli.Command {
	return []*cli.Command{
		listing(&cli.Command{Name: "hosts", Usage: "list the hosts of the network", Action: inv.hosts}),
		inv.inviteVerb(),
		inv.joinVerb(),
		{
			Name: "leave", Usage: "take this host out of the network for good", Action: inv.leave,
			Flags:       []cli.Flag{&cli.BoolFlag{Name: "force", Usage: "even if no other host can be told"}},
			Description: "All other hosts forget it. Like 'weave reset', this also removes its state, interfaces and rules.\n" + keptByReset,
		},
		{
			Name: "remove", ArgsUsage: "<host> ...", Usage: "take dead or stolen hosts out of the network", Action: inv.remove,
			Flags: []cli.Flag{&cli.BoolFlag{Name: "force", Usage: "even if they are alive"}, waitFlag()},
			Description: "<host> is a name or an address from 'weave hosts'. All hosts forget it and refuse its key, and its addresses are free.\n" +
				"After a theft, also run 'weave password rotate --renew-clients'.",
		},
	}
}

func (inv *invocation) listHosts(ctx context.Context) (api.HostList, error) {
	return client.Get(ctx, inv.Client(), api.ListHosts)
}

// otherHosts returns the names of the other hosts that match.
func otherHosts(list api.HostList, match func(api.ListedHost) bool) (names []string) {
	for _, h := range list.Hosts {
		if !h.Self && match(h) {
			names = append(names, h.Label())
		}
	}
	return names
}

func isUp(h api.ListedHost) bool { return h.State == api.HostUp }

func (inv *invocation) hosts(c *cli.Context) error {
	list, err := inv.listHosts(c.Context)
	if err != nil {
		return err
	}
	return printList(inv, c, list.Hosts, render.HostList(list.Hosts, inv.form()))
}

// leave resets this host, and makes the others forget it.
func (inv *invocation) leave(c *cli.Context) error {
	const untold = "%s, so no other host would learn that this one has left.\n%s, or run 'weave leave --force' here and 'weave remove' on another host"
	force := c.Bool("force")
	list, err := inv.listHosts(c.Context)
	told := otherHosts(list, isUp)
	switch {
	case force:
	case errors.Is(err, client.ErrNotRunning) && inv.Dirs.Launched():
		return fmt.Errorf(untold, "weave is not running", "Start it with 'weave launch --resume'")
	case err != nil:
		return err
	case len(told) == 0 && len(otherHosts(list, api.ListedHost.Missed)) > 0:
		return fmt.Errorf(untold, "this host is cut off", "Wait until 'weave hosts' shows one that is up")
	}
	if len(told) > 0 {
		inv.warnOfTraces(c.Context, list.Hosts[0])
	}
	if err := inv.resetHost(c.Context, api.ResetRequest{Leave: true}, force); err != nil {
		return err
	}
	if len(told) == 0 {
		return inv.Print("This host is reset. It has reached no other; if one still lists it, run 'weave remove' there.\n", nil)
	}
	return inv.Print(render.OneLine(list.Hosts[0].Label())+" has left the network, and weave no longer runs here.\n", nil)
}

// remove removes hosts. It changes nothing unless it finds all of them, and may remove them.
func (inv *invocation) remove(c *cli.Context) error {
	if err := migrate.CheckFinished(inv.Dirs); err != nil {
		return err
	}
	list, err := inv.listHosts(c.Context)
	if err != nil {
		return err
	}
	var hosts []api.ListedHost
	for _, word := range c.Args().Slice() {
		switch h, err := list.Find(word); {
		case err != nil:
			return err
		case h.Self:
			return fmt.Errorf("%s is this host: run 'weave leave'", word)
		case objection(list, h) != "" && !c.Bool("force"):
			return errors.New(objection(list, h) + "\nWith --force, " + removalText)
		case !slices.Contains(hosts, h):
			hosts = append(hosts, h)
		}
	}
	for _, h := range hosts {
		if err := inv.removeHost(c, h); err != nil {
			return err
		}
		inv.warnOfTraces(c.Context, h)
	}
	if inv.lacksPassword(c.Context) {
		return inv.Print("The network has no password, so any host can join it. 'weave invite' closes it.\n", nil)
	}
	return inv.Print("A removed host still knows the password. After a theft, run 'weave password rotate --renew-clients'.\n", nil)
}

// objection returns why a host may be alive, or "". A removal that a host makes while it is cut off takes effect when it returns.
func objection(list api.HostList, h api.ListedHost) string {
	switch {
	case h.State == api.HostApart:
		return h.Label() + " may be alive, with another password. A host that has missed a rotation needs 'weave join'."
	case h.State == api.HostStopped:
		return h.Label() + " is alive, or was seconds ago: its daemon is silent, but its kernel has answered."
	case h.State != api.HostDown:
		return fmt.Sprintf("%s is alive, with %s: run 'weave leave' there.", h.Label(), render.Count(h.Containers, "container"))
	case len(otherHosts(list, api.ListedHost.Missed)) > 1 && len(otherHosts(list, isUp)) == 0:
		return h.Label() + " may be alive: this host reaches none of the others, so it may be the one that is cut off."
	}
	return ""
}

const (
	removalTimeout = 20 * time.Second       // for all hosts to drop a share of the range
	hostsInterval  = 250 * time.Millisecond // between two questions to all hosts

	removalText = "all hosts refuse its key, forget its containers and names, and give its addresses to others."
)

// removeHost says what it will do, removes a host, and takes over its addresses. It returns when all hosts know.
func (inv *invocation) removeHost(c *cli.Context, h api.ListedHost) error {
	if err := inv.Print(fmt.Sprintf("Removing %s (%s, %s): %s\n", render.OneLine(h.Label()), h.Name, h.State, removalText), nil); err != nil {
		return err
	}
	if err := client.Do(c.Context, inv.Client(), api.RemoveHost, api.PeerRef{Peer: h.Name}); err != nil {
		return err
	}
	for until := time.Now().Add(removalTimeout); ; { // a host that has just joined does not know the shares at once
		if _, err := inv.takeOver(c, h.Label(), h.Name); err != nil {
			return err
		}
		parts, err := client.Call(c.Context, inv.Client(), api.GetParts, api.PartRequest{Part: "ipam", Form: api.FormJSON})
		i := slices.IndexFunc(parts, func(p api.HostPart) bool { return slices.Contains(namesOfRows(p), h.Name) })
		if err != nil || i < 0 {
			return err
		}
		if time.Now().After(until) || !wait.Sleep(c.Context, hostsInterval) {
			return fmt.Errorf("%s is removed, but %s still keeps its addresses: run 'weave remove %s' there", h.Label(), parts[i].Label(), h.Name)
		}
	}
}

// namesOfRows returns the names in a host's part of the status, which is JSON.
func namesOfRows(p api.HostPart) (names []string) {
	var rows []struct{ Name string }
	_ = json.Unmarshal(p.Status, &rows) // a host that does not answer has none
	for _, row := range rows {
		names = append(names, row.Name)
	}
	return names
}

// warnOfTraces names the clients that keep dialling a host that goes.
func (inv *invocation) warnOfTraces(ctx context.Context, gone api.ListedHost) {
	all, _ := client.Get(ctx, inv.Client(), api.ListClients) // only for the warning
	var names []string
	for _, one := range all {
		if one.Host == gone.Label() || one.Host == gone.Name || one.Host == "" && one.AddedBy == gone.Name {
			names = append(names, one.Name)
		}
	}
	if len(names) > 0 {
		inv.Warn("these clients connect to %s: %s. Put another host's address into the line Endpoint of their files", gone.Label(), strings.Join(names, ", "))
	}
}
