package cli

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/spelling"
)

// lookupTimeout is longer than the daemon's timeout for upstream name servers.
const lookupTimeout = 10 * time.Second

func (inv *invocation) nameVerbs() []*cli.Command {
	return []*cli.Command{
		{
			Name: "dns-add", ArgsUsage: "[<ip> ...] [<target>]", Usage: "register a name", Flags: nameFlags("the container's own"), Action: inv.dnsAdd,
			Description: "Without <target> the name belongs to addresses outside the network; this needs -h.",
		},
		{Name: "dns-remove", ArgsUsage: "[<ip> ...] [<target>]", Usage: "remove names", Flags: nameFlags("all of the target's"), Action: inv.dnsRemove},
		{Name: "dns-lookup", ArgsUsage: "<name>", Usage: "print the addresses of a name", Action: inv.dnsLookup},
		{Name: "dns-args", Usage: "print the DNS options for 'docker run'", Action: inv.dnsArgs},
		inv.dnsSetupVerb(),
	}
}

// nameFlags returns the flags of dns-add and dns-remove. without says what they take without a name.
func nameFlags(without string) []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "h", Usage: "full `name`, such as web.weave.local", DefaultText: without},
		&cli.StringSliceFlag{Name: "service", Usage: "`port` that SRV queries find, such as http/tcp/80"},
	}
}

// nameForm returns the form for dns-add and dns-remove. The arguments are addresses and then a target, which is optional with -h.
func nameForm(c *cli.Context) (url.Values, error) {
	args := c.Args().Slice()
	addrs, rest := splitAddresses(args)
	form := url.Values{"service": c.StringSlice("service"), "addr": addrs}
	if h := c.String("h"); h != "" {
		form.Set("fqdn", h)
	}
	switch {
	case len(rest) == 0 && len(addrs) == 0, len(rest) == 1 && rest[0] == "":
		return nil, misused(c.Command, "<target> is missing")
	case len(rest) == 0 && !form.Has("fqdn"):
		return nil, misused(c.Command, "addresses without a target take -h <name>")
	case len(rest) == 0:
		form.Set("target", api.Extern)
		return form, nil
	case len(rest) > 1:
		if late, more := splitAddresses(rest[1:]); len(more) == 0 {
			return nil, suggestLine(c.Command, "the addresses come before the target", slices.Concat(addrs, late, rest[:1]))
		}
		return nil, misused(c.Command, "unexpected argument '"+rest[1]+"'")
	}
	target, err := absoluteTarget(rest[0])
	form.Set("target", target)
	return form, err
}

// splitAddresses splits args after the leading IP addresses.
func splitAddresses(args []string) (addrs, rest []string) {
	n := slices.IndexFunc(args, func(arg string) bool { _, err := netip.ParseAddr(arg); return err != nil })
	if n < 0 {
		n = len(args)
	}
	return args[:n], args[n:]
}

func (inv *invocation) dnsAdd(c *cli.Context) error {
	form, err := nameForm(c)
	if err != nil {
		return err
	}
	if err := inv.Client().AddNames(c.Context, form); err != nil {
		return err
	}
	// The route ignores a name outside the domain, as Weave Net's did.
	if name := strings.TrimSuffix(c.String("h"), "."); strings.Contains(name, ".") {
		if _, domain, _ := inv.nameServer(c.Context); domain != "" && !strings.HasSuffix(strings.ToLower("."+name+"."), strings.ToLower("."+domain)) {
			inv.Warn("%s", spelling.Explain(fmt.Sprintf("the name %s is not registered: names of this network end in %s", name, domain), name))
		}
	}
	return nil
}

func (inv *invocation) dnsRemove(c *cli.Context) error {
	form, err := nameForm(c)
	if err != nil {
		return err
	}
	return inv.Client().RemoveNames(c.Context, form)
}

// dnsArgs prints the DNS options for `docker run`. It prints nothing if no daemon runs or it serves no names.
func (inv *invocation) dnsArgs(c *cli.Context) error {
	at, domain, err := inv.nameServer(c.Context)
	if err != nil || domain == "" {
		return err
	}
	return inv.Print(fmt.Sprintf("--dns=%s --dns-search=%s", at.Addr(), domain), nil)
}

// nameServer returns the address of the name server and its domain. Both are empty if no daemon runs or it serves no names.
func (inv *invocation) nameServer(ctx context.Context) (netip.AddrPort, string, error) {
	address, domain, err := inv.Client().NameServer(ctx)
	if launch.IsAbsent(err) || errors.Is(err, api.ErrNotRunning) {
		return netip.AddrPort{}, "", nil
	}
	if err != nil {
		return netip.AddrPort{}, "", err
	}
	at, err := netip.ParseAddrPort(address)
	return at, domain, err
}

// dnsLookup prints the addresses of a name. If the daemon's API cannot look it up, dnsLookup queries the daemon's name server, as a
// container would.
func (inv *invocation) dnsLookup(c *cli.Context) error {
	if text, err := inv.Client().Lookup(c.Context, c.Args().First()); !launch.IsAbsent(err) {
		return inv.Print(text, err)
	}
	address, domain, err := inv.Client().HostNameServer(c.Context)
	if err != nil {
		return err
	}
	name := c.Args().First()
	if bare := strings.TrimSuffix(name, "."); !strings.Contains(bare, ".") {
		name = bare + "." + domain
	}
	if !strings.HasSuffix(name, ".") {
		name += "."
	}
	ctx, cancel := context.WithTimeout(c.Context, lookupTimeout)
	defer cancel()
	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, network, address)
	}}
	found, err := resolver.LookupNetIP(ctx, "ip4", name)
	if none, ok := errors.AsType[*net.DNSError](err); ok && none.IsNotFound {
		return nil
	}
	if err != nil {
		return fmt.Errorf("look up %s at %s: %w", name, address, err)
	}
	rand.Shuffle(len(found), func(i, j int) { found[i], found[j] = found[j], found[i] })
	var b strings.Builder
	for _, a := range found {
		fmt.Fprintln(&b, a.Unmap())
	}
	return inv.Print(b.String(), nil)
}
