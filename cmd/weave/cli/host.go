package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/internal/view/render"
)

func (inv *invocation) hostVerbs() []*cli.Command {
	return []*cli.Command{
		{
			Name: "expose", ArgsUsage: "[<addr> ...]", Usage: "give this host addresses in the network and print them", Action: inv.expose,
			Flags: []cli.Flag{
				&cli.StringSliceFlag{Name: "network", Usage: "take an address in the network with this `name`, and none in the default subnet"},
				&cli.StringSliceFlag{Name: "publish", Usage: "forward a port of this host into the network, by a `mapping`"},
				&cli.StringSliceFlag{Name: "import", Usage: "forward a port in the network to one of this host, by a `mapping`"},
				&cli.StringSliceFlag{Name: "h", Usage: "full `name` to register for these addresses, such as gate.weave.local"},
				&cli.BoolFlag{Name: "without-masquerade", Usage: "route packets in and out of the network without NAT"},
				waitFlag(),
			},
		},
		{
			Name: "hide", ArgsUsage: "[<addr> ...]", Usage: "remove the addresses that 'weave expose' gave this host", Action: inv.hide,
			Flags: []cli.Flag{
				&cli.StringSliceFlag{Name: "network", Usage: "leave the network with this `name`"},
				&cli.StringSliceFlag{Name: "publish", Usage: "remove this published `port`, and no address unless one is given"},
				&cli.StringSliceFlag{Name: "import", Usage: "remove this imported `port`, and no address unless one is given"},
			},
		},
		{Name: "service", Usage: "forward ports into the network and out of it", Subcommands: inv.serviceSubcommands()},
		{
			Name: "proxy", ArgsUsage: "[<ip>:<port>]", Usage: "start a SOCKS5 and HTTP proxy into the network", Action: inv.hostProxy,
			Flags: []cli.Flag{
				&cli.StringFlag{Name: "network", Usage: "reach only the network with this `name`"},
				&cli.BoolFlag{Name: "outside", Usage: "pass other names and addresses on, so that a browser can keep the proxy set"},
				&cli.BoolFlag{Name: "public", Usage: "serve every user and machine that reaches it, and not only you and root"},
				&cli.BoolFlag{Name: "off", Usage: "stop it"},
			},
			Description: "It listens on " + defaultHostProxy + " by default, or on the next free port, and prints its address.",
		},
		{
			Name: "ping", ArgsUsage: "<name>|<ip>", Usage: "ping a container", Action: inv.ping,
			Flags: []cli.Flag{
				&cli.IntFlag{Name: "c", Usage: "`number` of requests", Value: 4},
				&cli.StringFlag{Name: "i", Usage: "`seconds` between requests", Value: "1"},
				&cli.StringFlag{Name: "W", Usage: "`seconds` to wait for each answer", Value: "5"},
				networkFlag(),
			},
			Description: "web@host2 is the container web of that host.",
		},
		{
			Name: "dial", ArgsUsage: "<name>|<ip> <port>", Usage: "check whether a TCP port in the network answers", Action: inv.dial,
			Flags: []cli.Flag{networkFlag()}, Description: dialHelp,
		},
		{
			Name: "nc", ArgsUsage: "<name>|<ip> <port>", Usage: "connect standard input and output to a TCP port in the network", Action: inv.nc,
			Flags: []cli.Flag{networkFlag()}, Description: dialHelp,
		},
	}
}

// networkFlag returns the option of the verbs that find a container in any network.
func networkFlag() cli.Flag {
	return &cli.StringFlag{Name: "network", Usage: "look only in the network with this `name`"}
}

const dialHelp = "web@host2 is the container web of that host. web:80 is the same as web 80."

// exposeRequest returns the request of expose or hide. All arguments must be addresses.
func exposeRequest(c *cli.Context) (q api.ExposeRequest, err error) {
	for _, arg := range c.Args().Slice() {
		if !looksLikeAddress(arg) {
			return q, fmt.Errorf("%w\n%s", misused(c.Command, "'"+arg+"' is no address"), publishAdvice(c.Command.Name, arg))
		}
	}
	q = api.ExposeRequest{
		Networks: c.StringSlice("network"), Names: c.StringSlice("h"), WithoutMasquerade: c.Bool("without-masquerade"),
		HostPorts: api.HostPorts{Publish: protocolsLast(c, "publish"), Import: protocolsLast(c, "import")},
	}
	if len(q.Names) > 1 {
		return q, misused(c.Command, "one -h at a time")
	}
	if slices.Contains(q.Networks, "") {
		return q, misused(c.Command, "--network takes the name of a network")
	}
	q.Addresses, err = parseAddresses(c, c.Args().Slice())
	return q, err
}

// publishAdvice shows the option --publish of expose or hide to a user who gave arg, which may be a port, a container or a mapping.
func publishAdvice(verb, arg string) string {
	port, mapping := "8080", "8080:NAME:80"
	arg = api.ProtocolLast(arg)
	if _, err := api.ParsePublication(arg, false); err == nil {
		mapping = arg
	} else if number, proto, ok := api.SplitPort(arg); ok {
		port, mapping = arg, strings.TrimSuffix(number+":NAME:"+number+"/"+proto, "/")
	} else if arg != "" && !strings.ContainsAny(arg, ":/ ") {
		mapping = "8080:" + arg + ":80"
	}
	if verb == "hide" {
		return "To remove a published port: weave hide --publish " + port
	}
	return "To forward a port of this host to a container: weave expose --publish " + mapping
}

func (inv *invocation) expose(c *cli.Context) error {
	q, err := exposeRequest(c)
	if err != nil {
		return err
	}
	text, err := inv.callWithProgress(c, func(ctx context.Context) (string, error) { return client.Text(ctx, inv.Client(), api.Expose, q) })
	if err := inv.Print(text, err); err != nil {
		return err
	}
	if os.Geteuid() != 0 && !c.IsSet("publish") && !c.IsSet("import") {
		inv.Say(exposedWithoutRoot(q))
	}
	ports, err := q.Ports()
	for _, p := range ports {
		inv.sayWhere(p.ServiceID)
	}
	return err
}

// sayWhere tells a user at a terminal where an export listens. It says nothing about an import.
func (inv *invocation) sayWhere(id api.ServiceID) {
	switch {
	case id.Imported() || !inv.OnTerminal():
	case id.Addr.IsLoopback():
		inv.Say(fmt.Sprintf("Listening on %s, for every user of this machine.", id))
	case id.Addr.IsValid() && !id.Addr.IsUnspecified():
		inv.Say(fmt.Sprintf("Listening on %s, for all machines that reach that address.", id))
	default:
		inv.Say(fmt.Sprintf("Listening on port %d of all addresses, also for other machines. For this machine alone, use 127.0.0.1:%[1]d instead.", id.Port))
	}
}

// exposedWithoutRoot says from where a user's exposed address answers. It belongs to the daemon's own TCP/IP stack, not to the kernel's.
func exposedWithoutRoot(q api.ExposeRequest) string {
	run := "weave run "
	for _, name := range q.Networks {
		run += "--network " + name + " "
	}
	containers := "Containers"
	if len(q.Networks) > 0 {
		containers = "Containers in the default network"
	}
	return "Without root, this address answers in the network's containers, but not on this host.\n" +
		containers + " reach a server on this host through an import, such as 'weave service import myserver:8000 127.0.0.1:8000'.\n" +
		"Your programs reach containers through 'weave proxy' or 'weave nc NAME 80'.\n" +
		"Those of every user here reach one after 'weave expose --publish 127.0.0.1:8080:NAME:80'.\n" +
		"A program such as psql joins the network itself: '" + run + "-- psql -h NAME'."
}

func (inv *invocation) hide(c *cli.Context) error {
	q, err := exposeRequest(c)
	if err != nil {
		return err
	}
	return inv.Print(client.Text(c.Context, inv.Client(), api.Hide, api.HideRequest{Addresses: q.Addresses, Networks: q.Networks, HostPorts: q.HostPorts}))
}

// serviceSubcommands returns the subcommands of service. An export forwards a port of the host to containers. An import forwards a port of an
// exposed address to targets outside the network.
func (inv *invocation) serviceSubcommands() []*cli.Command {
	return []*cli.Command{
		{
			Name: "export", ArgsUsage: "<exported> <host>:<port> ...", Usage: "forward a port of this host into the network", Action: inv.setService,
			Flags: []cli.Flag{
				networkFlag(),
				&cli.BoolFlag{Name: "proxy-protocol", Usage: "send the client's address in a PROXY header, version 2; TCP only"},
			},
			Description: "With --proxy-protocol the targets must expect the header, and the port closes while weave is down.",
		},
		{Name: "import", ArgsUsage: "<imported> <host>:<port> ...", Usage: "forward a name in the network to targets outside", Action: inv.setService},
		{Name: "bind", ArgsUsage: "<service> <host>:<port> ...", Usage: "replace the targets of a service", Action: inv.setService, Flags: []cli.Flag{networkFlag()}},
		{Name: "remove", ArgsUsage: "<service> ...", Usage: "remove services", Action: func(c *cli.Context) error {
			for _, text := range c.Args().Slice() {
				id, err := api.ParseServiceID(text)
				if err == nil {
					err = client.Do(c.Context, inv.Client(), api.RemoveService, api.ServiceRef{ID: id})
				}
				if err != nil {
					return err
				}
			}
			return nil
		}},
		networkListing(&cli.Command{Name: "list", Aliases: []string{"ls"}, Usage: "list services, and which targets answer", Action: inv.listServices}),
	}
}

func (inv *invocation) listServices(c *cli.Context) error {
	network := c.String("network")
	if network != "" {
		report, err := client.Get(c.Context, inv.Client(), api.GetReport)
		if err := cmp.Or(err, checkNetwork(report, network)); err != nil {
			return err
		}
	}
	reply, err := client.Get(c.Context, inv.Client(), api.ListServices)
	if err != nil {
		return err
	}
	list := slices.DeleteFunc(reply.Targets, func(t api.ServiceTarget) bool {
		return network != "" && cmp.Or(t.Network, api.DefaultNetwork) != network
	})
	return printList(inv, c, list, render.Services(list, inv.form()))
}

// setService adds an export or an import, or binds one. The daemon tells them apart by their first argument: only an import has a name.
func (inv *invocation) setService(c *cli.Context) error {
	id, err := api.ParseServiceID(c.Args().First())
	op := api.AddService
	switch {
	case err != nil:
		return err
	case c.Command.Name == "bind":
		op = api.BindService
	case c.Command.Name == "export" && id.Name != "":
		return console.Exit(console.CodeFailed, "an export has a port of the host, [ADDRESS:]PORT, and not the name "+id.Name)
	case c.Command.Name == "import" && id.Name == "":
		return console.Exit(console.CodeFailed, "an import has a name, NAME[:PORT], and not only a port")
	}
	service := api.PortService{ServiceID: id, Network: c.String("network")}
	for _, text := range c.Args().Tail() {
		target, proto := api.CutProtocol(text)
		if proto != "" && proto != id.Proto {
			return misused(c.Command, fmt.Sprintf("the service %s uses %s and its target %s uses %s; give both the same protocol", id, id.Proto, text, proto))
		}
		service.Targets = append(service.Targets, target)
	}
	if c.Bool("proxy-protocol") {
		err = client.Do(c.Context, inv.Client(), api.AddProxiedService, api.ProxiedService{PortService: service})
	} else {
		err = client.Do(c.Context, inv.Client(), op, service)
	}
	if err == nil && c.Command.Name == "export" {
		inv.sayWhere(id)
	}
	return err
}

const defaultHostProxy = "127.0.0.1:1080" // the SOCKS port (RFC 1928)

// hostProxy starts or stops the SOCKS5 and HTTP proxy through which the host's programs reach the network.
func (inv *invocation) hostProxy(c *cli.Context) error {
	q := api.HostProxyRequest{At: defaultHostProxy, Network: c.String("network"), Outside: c.Bool("outside"), Public: c.Bool("public")}
	switch {
	case c.Bool("off") && (q.Network != "" || q.Outside || q.Public):
		return misused(c.Command, "--off stops the proxy, and takes no other option")
	case c.Bool("off"):
		if q.At = ""; c.NArg() > 0 {
			inv.Warn("the address has no effect with --off, which stops the proxy wherever it listens")
		}
	case c.NArg() == 1:
		q.At = strings.TrimSuffix(api.ProtocolLast(c.Args().First()), "/tcp")
	default:
		q.OrNext = true
	}
	text, err := client.Text(c.Context, inv.Client(), api.SetHostProxy, q)
	if q.At == "" {
		return err
	}
	if err = inv.Print(text, err); err == nil && inv.OnTerminal() {
		reach := "the containers of all networks"
		if q.Network != "" {
			reach = "the containers of the network " + q.Network
		}
		if q.Outside {
			reach += ", and the outside"
		}
		who := "you and root reach "
		if q.Public {
			who = "all who can connect to it reach "
		}
		inv.Say("Through the proxy, " + who + reach + ", until 'weave proxy --off'.")
	}
	return err
}

// ping sends echo requests to a container through the daemon, like ping(8).
func (inv *invocation) ping(c *cli.Context) error {
	if c.Int("c") < 1 {
		return misused(c.Command, "-c takes a number from 1")
	}
	interval, badInterval := parsedFlag(c, "i", parseSeconds)
	timeout, badTimeout := parsedFlag(c, "W", parseSeconds)
	if err := cmp.Or(badInterval, badTimeout); err != nil {
		return misused(c.Command, err.Error())
	}
	to := api.Destination{Host: c.Args().First(), Network: c.String("network")}
	lost := 0
	for i := range c.Int("c") {
		if i > 0 && !wait.Sleep(c.Context, *interval) {
			return c.Context.Err()
		}
		ctx, cancel := context.WithTimeout(c.Context, *timeout)
		text, err := client.Text(ctx, inv.Client(), api.Ping, to)
		late := ctx.Err() != nil && c.Context.Err() == nil
		cancel()
		if late {
			lost++
			continue
		}
		if err := inv.Print(text, err); err != nil {
			return err
		}
	}
	if lost > 0 {
		return inv.unanswered(c.Context, fmt.Sprintf("%d of %d got no answer within %v", lost, c.Int("c"), *timeout), to, "icmp")
	}
	return nil
}

// unanswered returns the error for a destination that this host has not reached. A second line names the rule, if the policy denies it.
func (inv *invocation) unanswered(ctx context.Context, text string, to api.Destination, service string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if why, err := client.Call(ctx, inv.Client(), api.GetDenial, api.DenialRequest{Destination: to, Service: service}); err == nil && why != "" {
		text += "\n" + render.OneLine(why)
	}
	return console.Exit(console.CodeFailed, text)
}

// parseSeconds parses a positive time: a number of seconds as in ping(8), or a time with a unit.
func parseSeconds(text string) (time.Duration, error) {
	if strings.Trim(text, "0123456789.") == "" {
		text += "s"
	}
	d, err := spelling.ParseDuration(text)
	if err != nil || d <= 0 {
		return 0, errors.New("should be a positive number of seconds such as 2 or 0.2")
	}
	return d, nil
}

// dial connects to a TCP port in the network and prints how long that took.
func (inv *invocation) dial(c *cli.Context) error {
	q, err := inv.dialRequest(c)
	if err != nil {
		return err
	}
	began := time.Now()
	s, err := inv.stream(c.Context, q)
	if err != nil {
		return err
	}
	took := time.Since(began)
	return inv.Print(render.Echo(s.To, took), s.Close())
}

// dialRequest returns the destination and the port that the command names.
func (inv *invocation) dialRequest(c *cli.Context) (q api.DialRequest, err error) {
	host, text := c.Args().Get(0), c.Args().Get(1)
	number, proto := api.CutProtocol(text)
	port, err := strconv.ParseUint(number, 10, 16)
	switch {
	case (err != nil || port == 0) && isPort(host):
		return q, suggestLine(c.Command, "the port comes last", []string{text, host})
	case err != nil || port == 0:
		return q, misused(c.Command, "'"+text+"' is not a port, should be 1 to 65535")
	case proto != "" && proto != "tcp":
		return q, misused(c.Command, "cannot connect to "+text+": the port should be a TCP port")
	}
	q.Port = uint16(port)
	q.Destination = api.Destination{Host: host, Network: c.String("network")}
	return q, nil
}

// stream connects to a TCP port in the network.
func (inv *invocation) stream(ctx context.Context, q api.DialRequest) (*client.Stream, error) {
	s, err := inv.Client().Dial(ctx, q)
	if refused, ok := err.(*api.Error); ok {
		return nil, inv.unanswered(ctx, refused.Text, q.Destination, fmt.Sprint(q.Port))
	}
	return s, err
}

// nc connects standard input and output to a TCP port in the network.
func (inv *invocation) nc(c *cli.Context) error {
	q, err := inv.dialRequest(c)
	if err != nil {
		return err
	}
	s, err := inv.stream(c.Context, q)
	if err != nil {
		return err
	}
	defer s.Close()
	go func() { // ends with the process at the latest: standard input may never end
		_, _ = io.Copy(s, os.Stdin)
		_ = s.CloseWrite()
	}()
	_, err = io.Copy(inv.Stdout, s)
	return err
}
