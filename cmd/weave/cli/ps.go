package cli

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/internal/view/render"
)

func (inv *invocation) psVerb() *cli.Command {
	return networkListing(&cli.Command{
		Name: "ps", ArgsUsage: "[<target> ...]", Usage: "list attached containers with their MAC and IP addresses", Action: inv.ps,
		Flags: []cli.Flag{&cli.BoolFlag{Name: "all-hosts", Usage: "list those of every host"}},
	})
}

// ps lists attached containers. It prints nothing and succeeds if no daemon was ever launched. An unknown name is only a warning.
func (inv *invocation) ps(c *cli.Context) error {
	names := c.Args().Slice()
	if c.Bool("all-hosts") {
		return inv.psFromSurvey(c, names)
	}
	for i := range names {
		var err error
		if names[i], err = inv.localTarget(c, names[i]); err != nil {
			return err
		}
	}
	if c.Bool("json") {
		return inv.psFromSurvey(c, names)
	}
	q := api.ContainersRequest{Names: names}
	if inv.OnTerminal() {
		q.Show = "names"
	}
	list, err := client.Call(c.Context, inv.Client(), api.ListContainers, q)
	if code, _ := inv.outcome(err); code == console.CodeNoDaemon && !inv.Dirs.Launched() && inv.OtherDaemonHint() == "" {
		return nil
	}
	if err != nil {
		return err
	}
	if network := c.String("network"); network != "" {
		survey, err := inv.psSurvey(c)
		if err != nil {
			return err
		}
		list.Containers = slices.DeleteFunc(list.Containers, func(one api.Container) bool { return networkOf(survey.Hosts, one) != network })
	}
	if !inv.OnTerminal() {
		return inv.Print(render.Containers(list.Containers, q), nil)
	}
	own, err := client.Get(c.Context, inv.Client(), api.GetHost)
	return inv.Print(render.ContainerTable(list.Containers, q, func(one api.Container) string {
		if err != nil { // the other columns are still of use
			return ""
		}
		return networkOf([]api.Host{own}, one)
	}), nil)
}

// networkOf returns the network of an interface on one of the hosts. A survey lacks only a host's own interface in the default network.
func networkOf(hosts []api.Host, c api.Container) string {
	has := func(p netip.Prefix) bool { return slices.Contains(c.Addresses, p) }
	for _, h := range hosts {
		for _, i := range slices.Concat(h.Containers, h.Joined) {
			// Interfaces in different networks may have one MAC address.
			if i.MAC == c.MAC.String() && (len(i.Addresses) == 0 || len(c.Addresses) == 0 || slices.ContainsFunc(i.Addresses, has)) {
				return cmp.Or(i.Network, api.DefaultNetwork)
			}
		}
	}
	return api.DefaultNetwork
}

// psSurvey returns the survey of this host, or with --all-hosts of all. It fails if --network names no network.
func (inv *invocation) psSurvey(c *cli.Context) (api.Survey, error) {
	survey, err := client.Call(c.Context, inv.Client(), api.GetSurvey, api.SurveyRequest{})
	if err != nil {
		return survey, err
	}
	if !c.Bool("all-hosts") {
		survey.Hosts = slices.DeleteFunc(survey.Hosts, func(h api.Host) bool { return h.Name != survey.Self })
	}
	return survey, survey.CheckNetwork(c.String("network"))
}

// psFromSurvey lists the containers of all hosts, or those of this one as JSON. It treats unknown names as ps does.
func (inv *invocation) psFromSurvey(c *cli.Context, names []string) error {
	survey, err := inv.psSurvey(c)
	if err != nil {
		return err
	}
	var labels []api.ContainerLabels
	if c.Bool("json") {
		labels, err = client.Get(c.Context, inv.Client(), api.ListLabels)
	}
	if err != nil {
		return err
	}
	survey, unknown := directory.Select(survey, names)
	list := survey.ListContainers(labels...)
	if network := c.String("network"); network != "" {
		for i, h := range list {
			list[i].Containers = slices.DeleteFunc(h.Containers, func(one api.ListedInterface) bool { return one.Network != network })
		}
	}
	err = printList(inv, c, list, render.HostContainers(list, inv.form()))
	for _, why := range unknown {
		inv.Warn("%v", why)
	}
	return err
}
