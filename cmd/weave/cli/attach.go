package cli

import (
	"context"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
)

func (inv *invocation) attachVerbs() []*cli.Command {
	return []*cli.Command{
		{
			Name: "attach", ArgsUsage: "[<addr> ...] <target>", Usage: "connect a container to the network and print its addresses",
			Flags: []cli.Flag{
				&cli.StringSliceFlag{Name: "name", Usage: "`name` to register; one without a dot gets weave's domain"},
				&cli.StringFlag{Name: "h", Usage: "full `name` to register, such as web.weave.local"},
				&cli.BoolFlag{Name: "without-dns", Usage: "register only names from --name, and leave its DNS queries alone"},
				&cli.BoolFlag{Name: "resolv-conf", Usage: "write a resolv.conf for 'ip netns exec'"},
				&cli.BoolFlag{Name: "rewrite-hosts", Usage: "write the container's /etc/hosts"},
				&cli.StringSliceFlag{Name: "add-host", Usage: "`name:IP` to add there"},
				&cli.StringFlag{Name: "mac", Usage: "MAC `address` of its interface", DefaultText: "a random one"},
				&cli.StringFlag{Name: "mtu", Usage: "MTU of its interface in `bytes`, at most the network's"},
				&cli.BoolFlag{Name: "no-multicast-route", Usage: "give it no route for multicast"}, waitFlag(),
			},
			Description: "Without <addr> weave allocates one. More addresses can be added later.", Action: inv.attach,
		},
		{
			Name: "detach", ArgsUsage: "[<addr> ...] <target>", Usage: "remove addresses from a container, and its interface with the last",
			Flags: []cli.Flag{waitFlag()}, Action: inv.detach,
		},
	}
}

func (inv *invocation) attach(c *cli.Context) error {
	addrs, target, err := inv.addressesAndTarget(c)
	if err != nil {
		return err
	}
	if c.Bool("resolv-conf") {
		if err := inv.writeResolvConf(c.Context, target); err != nil {
			return err
		}
	}
	return inv.Print(inv.callWithProgress(c, func(ctx context.Context) (string, error) {
		return client.Text(ctx, inv.Client(), api.Attach, attachRequest(c, target, addrs))
	}))
}

func (inv *invocation) detach(c *cli.Context) error {
	addrs, target, err := inv.addressesAndTarget(c)
	if err != nil {
		return err
	}
	return inv.Print(inv.callWithProgress(c, func(ctx context.Context) (string, error) {
		return client.Text(ctx, inv.Client(), api.Detach, api.AttachRequest{Target: target, Addresses: addrs})
	}))
}

func attachRequest(c *cli.Context, target string, addrs []api.AddressSpec) api.AttachRequest {
	q := api.AttachRequest{
		Target: target, Addresses: addrs, Names: c.StringSlice("name"), AddHosts: c.StringSlice("add-host"), MAC: c.String("mac"), MTU: c.String("mtu"),
		NoMulticastRoute: c.Bool("no-multicast-route"), WithoutDNS: c.Bool("without-dns"), RewriteHosts: c.Bool("rewrite-hosts"),
	}
	if h := c.String("h"); h != "" {
		q.Names = append(q.Names, h)
	}
	return q
}

// addressesAndTarget splits the arguments of attach and detach: any number of addresses, then one target.
func (inv *invocation) addressesAndTarget(c *cli.Context) (addrs []api.AddressSpec, target string, err error) {
	args := c.Args().Slice()
	last := len(args) - 1
	if i := slices.IndexFunc(args, func(arg string) bool { return !looksLikeAddress(arg) }); i >= 0 && i < last {
		if slices.IndexFunc(args[i+1:], func(arg string) bool { return !looksLikeAddress(arg) }) >= 0 {
			return nil, "", misused(c.Command, "one target at a time, not '"+args[i]+"' and '"+args[last]+"'")
		}
		return nil, "", suggestLine(c.Command, "the addresses come before the target", append(slices.Delete(slices.Clone(args), i, i+1), args[i]))
	}
	if addrs, err = parseAddresses(c, args[:last], args[last]); err != nil {
		return nil, "", err
	}
	if _, err := netip.ParseAddr(args[last]); err != nil && looksLikeAddress(args[last]) || args[last] == "" { // a bare address is a container's
		return nil, "", misused(c.Command, "<target> is missing")
	}
	if target, err = absoluteTarget(args[last]); err == nil {
		target, err = inv.localTarget(c, target)
	}
	return addrs, target, err
}

// parseAddresses returns a usage error if one of addrs is malformed. rest holds the remaining arguments, for the suggested command line.
func parseAddresses(c *cli.Context, addrs []string, rest ...string) ([]api.AddressSpec, error) {
	list := make([]api.AddressSpec, len(addrs))
	for i, text := range addrs {
		if a, err := netip.ParseAddr(strings.TrimPrefix(text, "ip:")); err == nil {
			whole := slices.Concat(addrs, rest)
			whole[i] += map[bool]string{true: "/24", false: "/64"}[a.Is4()]
			return nil, suggestLine(c.Command, "the length of the subnet's prefix is missing behind "+text, whole)
		}
		if err := list[i].Set(text); err != nil {
			return nil, misused(c.Command, err.Error())
		}
	}
	return list, nil
}

// suggestLine returns a usage error that suggests a corrected command line.
func suggestLine(v *cli.Command, reason string, args []string) error {
	return usageError(fullName(v)+": "+reason, "Did you mean '"+fullName(v)+" "+strings.Join(args, " ")+"'?")
}

// looksLikeAddress reports whether arg is meant as an address, even a malformed one, rather than as a container's name or a path.
func looksLikeAddress(arg string) bool {
	if api.IsAddressArgument(arg) {
		return true
	}
	host, _, _ := strings.Cut(arg, "/")
	_, err := netip.ParseAddr(host)
	return err == nil
}

// serviceWord matches PROJECT/SERVICE and NAMESPACE/NAME, which are paths only if such a file exists.
var serviceWord = regexp.MustCompile(`^\w[^/]*/[^/]+$`)

// absoluteTarget rewrites a path so that the daemon resolves it as this process would. It makes the path absolute and replaces /proc/self
// by this process's directory.
func absoluteTarget(target string) (string, error) {
	if _, err := os.Lstat(target); !strings.Contains(target, "/") || err != nil && serviceWord.MatchString(target) {
		return target, nil
	}
	path, err := filepath.Abs(target)
	if err != nil {
		return "", err
	}
	own := "/proc/" + strconv.Itoa(os.Getpid()) + "/"
	for _, prefix := range []string{"/proc/self/", "/proc/thread-self/"} {
		if rest, ok := strings.CutPrefix(path, prefix); ok {
			return own + rest, nil
		}
	}
	return path, nil
}
