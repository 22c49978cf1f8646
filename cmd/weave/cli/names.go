package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/internal/view/render"
)

// lookupTimeout is longer than the daemon's timeout for upstream name servers.
const lookupTimeout = 10 * time.Second

func (inv *invocation) nameVerbs() []*cli.Command {
	return []*cli.Command{
		{
			Name: "dns-add", ArgsUsage: "[<ip> ...] [<target>]", Usage: "register a name", Action: inv.dnsAdd,
			Flags: append(nameFlags("the container's own", "`port` that SRV queries find, such as http/tcp/80"),
				&cli.BoolFlag{Name: "move", Usage: "take a single service's name from its holder, even if that host is down"}),
			Description: "Without <target> the name belongs to addresses outside the network; this needs -h.",
		},
		{
			Name: "dns-remove", ArgsUsage: "[<ip> ...] [<target>]", Usage: "remove names", Action: inv.dnsRemove,
			Flags: nameFlags("all of the target's", "has no effect: a name goes with every `port`"),
		},
		networkListing(&cli.Command{Name: "dns-lookup", ArgsUsage: "<name>", Usage: "print the addresses of a name", Action: inv.dnsLookup}),
		{Name: "dns-args", Usage: "print the DNS options for 'docker run'", Action: inv.dnsArgs},
		inv.dnsSetupVerb(),
	}
}

// nameFlags returns the flags of dns-add and dns-remove. without says what they take without a name, and service explains --service.
func nameFlags(without, service string) []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "h", Usage: "full `name`, such as web.weave.local", DefaultText: without},
		&cli.StringSliceFlag{Name: "service", Usage: service},
	}
}

// nameRequest returns the request of dns-add and dns-remove. The arguments are addresses and then a target, which is optional with -h.
func (inv *invocation) nameRequest(c *cli.Context) (q api.NameRequest, err error) {
	args := c.Args().Slice()
	addrs, rest := splitAddresses(args)
	q = api.NameRequest{Target: api.Extern, Addrs: addrs, Name: c.String("h"), Move: c.Bool("move")}
	switch {
	case len(args) == 0, len(rest) == 1 && rest[0] == "":
		err = misused(c.Command, "<target> is missing")
	case len(rest) == 0 && q.Name == "":
		err = misused(c.Command, "addresses without a target take -h <name>")
	case len(rest) == 1:
		if q.Target, err = absoluteTarget(rest[0]); err == nil {
			q.Target, err = inv.localTarget(c, q.Target)
		}
	case len(rest) > 1:
		err = misused(c.Command, "unexpected argument '"+rest[1]+"'")
		if _, more := splitAddresses(rest[1:]); len(more) == 0 {
			err = suggestLine(c.Command, "the addresses come before the target", slices.Concat(args[:len(addrs)], rest[1:], rest[:1]))
		}
	}
	for _, text := range c.StringSlice("service") {
		s, bad := api.ParseService(text)
		q.Services, err = append(q.Services, s), cmp.Or(err, bad)
	}
	return q, err
}

// splitAddresses returns the IP addresses with which args begins, and the other arguments.
func splitAddresses(args []string) (addrs []netip.Addr, rest []string) {
	for _, arg := range args {
		a, err := netip.ParseAddr(arg)
		if err != nil {
			break
		}
		addrs = append(addrs, a)
	}
	return addrs, args[len(addrs):]
}

func (inv *invocation) dnsAdd(c *cli.Context) error {
	q, err := inv.nameRequest(c)
	if err != nil {
		return err
	}
	if err := client.Do(c.Context, inv.Client(), api.AddName, q); err != nil {
		return err
	}
	// The route ignores a name outside the domain, as Weave Net's did.
	if name := strings.TrimSuffix(c.String("h"), "."); strings.Contains(strings.TrimPrefix(name, "*."), ".") {
		if _, domain, _ := inv.nameServer(c.Context); domain != "" && !strings.HasSuffix(strings.ToLower("."+name+"."), strings.ToLower("."+domain)) {
			inv.Warn("%s", spelling.Explain(fmt.Sprintf("the name %s is not registered: names of this network end in %s", name, domain), name))
		}
	}
	return nil
}

func (inv *invocation) dnsRemove(c *cli.Context) error {
	q, err := inv.nameRequest(c)
	if err != nil {
		return err
	}
	inv.warnIdle(c, when("in dns-remove, which removes whole names; 'weave dns-add' registers a name again, with just the services that it is given"), "service")
	return client.Do(c.Context, inv.Client(), api.RemoveName, q)
}

// dnsArgs prints the DNS options for `docker run`. It prints nothing if no daemon runs or it serves no names.
func (inv *invocation) dnsArgs(c *cli.Context) error {
	at, domain, err := inv.nameServer(c.Context)
	if err != nil || domain == "" {
		return err
	}
	return inv.Print(fmt.Sprintf("--dns=%s --dns-search=%s", at.Addr(), domain), nil)
}

// nameServer returns the address of the containers' name server and its domain. Both are empty if no daemon runs or it serves no names.
func (inv *invocation) nameServer(ctx context.Context) (netip.AddrPort, string, error) {
	at, domain, err := inv.serverAndDomain(ctx, api.GetNameServer)
	if launch.IsAbsent(err) || errors.Is(err, client.ErrNotRunning) {
		return netip.AddrPort{}, "", nil
	}
	return at, domain, err
}

// serverAndDomain returns one of the name server's addresses, and its domain.
func (inv *invocation) serverAndDomain(ctx context.Context, address api.Op[api.None, netip.AddrPort]) (at netip.AddrPort, domain string, err error) {
	// Ask for the domain first: the absence of that route means --no-dns.
	if domain, err = client.Get(ctx, inv.Client(), api.GetDomain); err == nil {
		at, err = client.Get(ctx, inv.Client(), address)
	}
	return at, domain, err
}

// dnsLookup prints the IPv4 addresses of a name. Scripts rely on the empty output and the exit code 0 for an unknown one, as with Weave Net.
func (inv *invocation) dnsLookup(c *cli.Context) error {
	q := api.NameRef{Name: c.Args().First(), Network: c.String("network")}
	addrs, err := inv.lookUp(c.Context, q)
	if err != nil {
		return err
	}
	if len(addrs) == 0 && inv.OnTerminal() {
		inv.Say("No container is called " + q.Name + "; 'weave status dns' lists the names.")
	}
	return printList(inv, c, addrs, render.Lookup(addrs, inv.form()))
}

// lookUp returns the IPv4 addresses of a name. If the daemon's API cannot look it up, lookUp queries the daemon's name server, as a
// container would.
func (inv *invocation) lookUp(ctx context.Context, q api.NameRef) ([]netip.Addr, error) {
	if addrs, err := client.Call(ctx, inv.Client(), api.LookupName, q); !launch.IsAbsent(err) {
		return addrs, err
	}
	address, domain, err := inv.serverAndDomain(ctx, api.GetHostNameServer)
	if err != nil {
		return nil, err
	}
	name := q.Name
	if bare := strings.TrimSuffix(name, "."); !strings.Contains(bare, ".") {
		name = bare + "." + domain
	}
	if !strings.HasSuffix(name, ".") {
		name += "."
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, network, address.String())
	}}
	found, err := resolver.LookupNetIP(ctx, "ip4", name)
	if none, ok := errors.AsType[*net.DNSError](err); ok && none.IsNotFound {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look up %s at %s: %w", name, address, err)
	}
	rand.Shuffle(len(found), func(i, j int) { found[i], found[j] = found[j], found[i] })
	for i := range found {
		found[i] = found[i].Unmap()
	}
	return found, nil
}
