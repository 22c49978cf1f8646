package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/internal/view/render"
)

// clientVerb returns the command that manages stock WireGuard clients.
func (inv *invocation) clientVerb() *cli.Command {
	expires := func(fallback string) cli.Flag {
		return &cli.StringFlag{Name: "expires", Usage: "cut it off after this `time`, such as 12h, 30d, 2w or never", DefaultText: fallback}
	}
	return &cli.Command{
		Name: "client", Usage: "let phones, laptops and routers join with a WireGuard app",
		Description: "'add' prints a file for wg-quick, and on a terminal also its QR code. Any host can change any client.",
		Subcommands: []*cli.Command{
			{
				Name: "add", ArgsUsage: "<name>", Usage: "add a client and print its configuration", Action: inv.addClient,
				Description: "It prints a file for wg-quick, and on a terminal also its QR code. The private key in it is shown only once.",
				Flags: []cli.Flag{
					&cli.StringSliceFlag{Name: "network", Usage: "`network` that it may reach, such as shop_front", DefaultText: "weave, the default network"},
					&cli.BoolFlag{Name: "exit", Usage: "send all its traffic through its host, not only that for the network"},
					&cli.StringSliceFlag{Name: "route", Usage: "`subnet` of a site behind the client, which is its router"},
					&cli.StringFlag{Name: "subnet", Usage: "`subnet` to take its address from", DefaultText: "the default subnet"},
					expires("never"),
					&cli.StringFlag{Name: "public-key", Usage: "public `key` of a client that keeps its private key", DefaultText: "a new pair"},
					&cli.StringFlag{Name: "endpoint", Usage: "`host[:port]` at which it reaches this host", DefaultText: "this host's address and port"},
					&cli.BoolFlag{Name: "no-dns", Usage: "leave the network's name server out of the configuration"},
					&cli.BoolFlag{Name: "no-ipv6", Usage: "leave IPv6 out of the configuration, as a FRITZ!Box needs"},
					&cli.BoolFlag{Name: "no-sites", Usage: "leave other clients' sites out, for a device that is in one of them"},
					&cli.BoolFlag{Name: "qr", Usage: "draw the QR code on standard error", DefaultText: "if standard output is a terminal"},
					&cli.StringFlag{Name: "png", Usage: "write the QR code as an image to this new `file`"},
					waitFlag(),
				},
			},
			listing(&cli.Command{Name: "list", Aliases: []string{"ls"}, Usage: "list the clients, and where they are connected", Action: inv.listClients}),
			{
				Name: "remove", Aliases: []string{"rm"}, ArgsUsage: "<client>", Usage: "cut a client off, and free its name and addresses",
				Action: func(c *cli.Context) error {
					return withReason(client.Do(c.Context, inv.Client(), api.RemoveClient, api.ClientName{Name: c.Args().First()}))
				},
			},
			{
				Name: "disable", ArgsUsage: "<client>", Usage: "cut a client off until it is enabled",
				Action: func(c *cli.Context) error {
					return withReason(client.Do(c.Context, inv.Client(), api.DisableClient, api.ClientName{Name: c.Args().First()}))
				},
			},
			{
				Name: "enable", ArgsUsage: "<client>", Usage: "let a client in again, or into other networks", Action: inv.enableClient,
				Flags: []cli.Flag{
					expires("as before"),
					&cli.StringSliceFlag{Name: "network", Usage: "`network` that it may reach from now on; name them all", DefaultText: "as before"},
				},
			},
		},
	}
}

func (inv *invocation) listClients(c *cli.Context) error {
	list, err := client.Get(c.Context, inv.Client(), api.ListClients)
	if err != nil {
		return err
	}
	if c.Bool("json") { // with the indentation of the report
		fillLists(reflect.ValueOf(&list))
		text, err := json.MarshalIndent(list, "", "    ")
		return inv.Print(render.Visible(string(text))+"\n", err)
	}
	return inv.Print(render.Clients(list, time.Now()), nil)
}

func (inv *invocation) enableClient(c *cli.Context) error {
	var lifetime *api.Lifetime
	if c.IsSet("expires") {
		d, err := api.ParseLifetime(c.String("expires"))
		if err != nil {
			return badOption(c, "expires", err)
		}
		lifetime = &d
	}
	req := api.EnableRequest{ClientName: api.ClientName{Name: c.Args().First()}, Lifetime: lifetime}
	networks, err := clientNetworks(c)
	if err != nil {
		return err
	}
	if len(networks) == 0 {
		return withReason(client.Do(c.Context, inv.Client(), api.EnableClient, req))
	}
	granted, err := client.Call(c.Context, inv.Client(), api.GrantNetworks, api.GrantRequest{EnableRequest: req, Networks: networks})
	if err != nil {
		return withReason(err)
	}
	if err := inv.Print("AllowedIPs = "+strings.Join(clientFile{}.allowed(granted.ClientAccess), ", ")+"\n", nil); err != nil {
		return err
	}
	advice := "Put this line into the device's file in place of the old one, and restart its tunnel. Leave out IPv6 if the file has none."
	if granted.Exit {
		advice = "Its file needs no change."
	}
	inv.Say(fmt.Sprintf("%s may now reach only %s. %s", req.Name, strings.Join(granted.Networks, ", "), advice))
	inv.adviseSites(granted.Sites, "leave that out")
	inv.warnOfLoop(clientFile{}.allowed(granted.ClientAccess), granted.Endpoint)
	return nil
}

// warnOfLoop warns if a value of AllowedIPs contains the endpoint. Only a default route is safe, because wg-quick exempts the tunnel's own
// packets from that.
func (inv *invocation) warnOfLoop(allowed []string, endpoint string) {
	at, _ := netip.ParseAddrPort(endpoint) // a name is in no subnet
	for _, text := range allowed {
		if p, _ := netip.ParsePrefix(text); p.Bits() > 0 && p.Contains(at.Addr()) {
			inv.Warn("%s in AllowedIPs contains the endpoint %s, so wg-quick would route the tunnel into itself: "+
				"take that entry out, or use an Endpoint outside it", p, at.Addr())
		}
	}
}

// adviseSites says that a file leads to sites, if it does. In a site, the tunnel's route collides with that of the LAN.
func (inv *invocation) adviseSites(sites []netip.Prefix, remedy string) {
	var texts []string
	for _, p := range sites {
		texts = append(texts, p.String())
	}
	if len(texts) > 0 {
		inv.Say(fmt.Sprintf("AllowedIPs has the sites %s. If the device is ever in one of them, %s.", api.Some(texts), remedy))
	}
}

// clientNetworks returns the values of --network.
func clientNetworks(c *cli.Context) ([]string, error) {
	names := c.StringSlice("network")
	if slices.Contains(names, "") {
		return nil, badOption(c, "network", errors.New("the name is empty; 'weave status networks' lists them, and the default network is called weave"))
	}
	return names, nil
}

// badOption returns the usage error for a flag whose value is invalid.
func badOption(c *cli.Context, flag string, err error) error {
	return misused(c.Command, dashed(flag)+": "+err.Error())
}

// withReason makes the daemon's text for a missing subject visible. Weave Net's commands are silent then.
func withReason(err error) error {
	if e, ok := errors.AsType[*api.Error](err); ok && launch.IsAbsent(err) {
		return console.Exit(console.CodeNotFound, e.Text)
	}
	return err
}
