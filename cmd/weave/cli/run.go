package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/tool/run"
	"weave.example/weave/internal/util/resolvconf"
	"weave.example/weave/internal/util/textfile"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/internal/view/console"
)

func (inv *invocation) runVerb() *cli.Command {
	return &cli.Command{
		Name: "run", ArgsUsage: "<program> ...", UsageText: "weave run [options] -- <program> ...",
		Usage: "run a program of this host with an address and a name in the network",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "name", Usage: "`name` to register; one without a dot gets weave's domain", DefaultText: "the program's, with a number"},
			&cli.StringSliceFlag{Name: "p", Aliases: []string{"publish"}, Usage: "publish a `port` on this host: [IP:]port[:port of the program][/udp]"},
			&cli.StringSliceFlag{Name: "addr", Usage: "`addr` to use instead of a free one of the default subnet"},
			&cli.StringSliceFlag{Name: "network", Usage: "join the network with this `name` instead of the default one"},
			waitFlag(),
		},
		Description: "The program keeps your files, user and terminal, and reaches what this host reaches.\nSignals and the exit code pass through.",
		Action:      inv.runProgram,
	}
}

// isOldRun reports whether the arguments of run are those of Weave Net's removed command, which ran a container.
func isOldRun(args []string) bool {
	return !slices.Contains(args, "--") && (len(args) != 1 || !isHelpFlag(args[0]))
}

// runHint returns the line that follows the text for the removed command. If args lack only "--", it shows them with it. Other arguments
// are those of Weave Net's scripts, and get a hint only on a terminal.
func runHint(v *cli.Command, args []string, terminal bool) string {
	const hint = "\nTo run a program of this host in the network, put -- before it: weave run "
	_, program, err := leadingFlags(v, args)
	switch {
	case err == nil && len(program) > 0 && !looksLikeAddress(program[0]):
		words := slices.Insert(slices.Clone(args), len(args)-len(program), "--")
		for i, word := range words {
			if !plainWord.MatchString(word) {
				words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
			}
		}
		return hint + strings.Join(words, " ")
	case terminal:
		return hint + "--name NAME -- PROGRAM"
	}
	return ""
}

// plainWord matches words that need no quotes in a shell.
var plainWord = regexp.MustCompile(`^[A-Za-z0-9_.,:/@%+=-]+$`)

func (inv *invocation) runProgram(c *cli.Context) error {
	name := cmp.Or(c.String("name"), defaultName(c.Args().First()))
	cfg := run.Config{Hostname: strings.Split(name, ".")[0]}
	if !hostLabel.MatchString(cfg.Hostname) {
		return misused(c.Command, fmt.Sprintf("invalid --name %q, should be up to 63 letters, digits and dashes", name))
	}
	for _, text := range protocolsLast(c, "p") {
		port, err := run.ParsePort(text)
		if err != nil {
			return misused(c.Command, err.Error())
		}
		cfg.Ports = append(cfg.Ports, port)
	}
	addrs, err := api.ParseAddresses(c.StringSlice("addr"))
	if err != nil {
		return misused(c.Command, err.Error())
	}
	networks := slices.Compact(slices.Sorted(slices.Values(c.StringSlice("network"))))
	if len(networks) > 0 && c.IsSet("addr") || slices.Contains(networks, "") {
		return misused(c.Command, "--network takes the name of a network, which gives the program its address; leave --addr out")
	}
	if len(networks) > 0 {
		inv.warnIdle(c, when(fmt.Sprint("with --network, which waits up to ", runWait)), "wait")
	}
	if _, err := client.Get(c.Context, inv.Client(), api.GetInstance); err != nil {
		return err
	}
	server, domain, err := inv.nameServer(c.Context)
	if err != nil {
		return err
	}
	q := api.AttachRequest{Addresses: addrs}
	if domain == "" {
		inv.Warn("weave runs with --no-dns: the program gets no name, and cannot use a name server on this host's loopback")
	} else {
		q.Names = []string{name}
		hosts, _ := os.ReadFile(config.DefaultResolv) // without it there are no further domains
		cfg.ResolvConf = resolvConf(server.Addr(), domain, textfile.Lenient(hosts))
	}
	var network run.Network = runNetwork{inv, c, q}
	if len(networks) > 0 {
		network = &runEndpoints{inv: inv, c: c, name: name, networks: networks}
	}
	return console.ExitWith(run.Run(cfg, network, c.Args().Slice()))
}

var hostLabel = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_-]{0,62}$`)

// defaultName returns a name such as python3-4711. The number keeps two runs of one program apart.
func defaultName(program string) string {
	base := regexp.MustCompile(`[^a-z0-9]+`).ReplaceAllString(strings.ToLower(filepath.Base(program)), "-")
	return fmt.Sprintf("%s-%d", cmp.Or(strings.Trim(base[:min(len(base), 40)], "-"), "run"), os.Getpid())
}

// resolvConf returns a resolv.conf for weave's name server. It searches weave's domain, and then those in the host's file.
func resolvConf(server netip.Addr, domain, hosts string) string {
	search := append([]string{strings.TrimSuffix(domain, ".")}, resolvconf.Parse(hosts).Search...)
	return fmt.Sprintf("nameserver %s\nsearch %s\n", server, strings.Join(search, " "))
}

// runNetwork implements run.Network with the daemon's API.
type runNetwork struct {
	inv     *invocation
	c       *cli.Context
	request api.AttachRequest
}

func (n runNetwork) Attach(target string) (addrs []netip.Addr, err error) {
	var stop context.CancelFunc
	n.c.Context, stop = wait.Interruptible(n.c.Context)
	defer stop()
	n.request.Target = target
	_, err = n.inv.callWithProgress(n.c, func(ctx context.Context) (string, error) {
		reply, err := client.Call(ctx, n.inv.Client(), api.Attach, n.request)
		for _, p := range reply.Addresses {
			addrs = append(addrs, p.Addr())
		}
		return "", err
	})
	if n.c.Err() != nil {
		return nil, console.Exit(console.CodeFailed, "interrupted")
	}
	return addrs, err
}

const detachTimeout = 5 * time.Second

// Detach releases the name and the addresses at once. If that fails, the daemon does it when it finds the namespace gone.
func (n runNetwork) Detach(target string) {
	ctx, cancel := context.WithTimeout(context.Background(), detachTimeout)
	defer cancel()
	_ = client.Do(ctx, n.inv.Client(), api.Detach, api.AttachRequest{Target: target, Addresses: n.request.Addresses})
}

// runEndpoints implements run.Network for networks with a name. The program joins them as a container does through a plugin.
type runEndpoints struct {
	inv      *invocation
	c        *cli.Context
	name     string
	networks []string
	joined   []api.EndpointID
}

// runWait limits the wait for an address in a network with a name.
const runWait = 10 * time.Second

func (n *runEndpoints) Attach(target string) (addrs []netip.Addr, err error) {
	ctx, stop := wait.Interruptible(n.c.Context)
	defer stop()
	container := rand.Text()
	for i, network := range n.networks {
		q := api.EndpointRequest{
			EndpointID: api.EndpointID{Container: container, Interface: fmt.Sprint("ethwe", i)},
			Owner:      "run", Namespace: target, Network: network, Name: n.name, Wait: runWait,
		}
		n.joined = append(n.joined, q.EndpointID)
		e, err := client.Call(ctx, n.inv.Client(), api.JoinEndpoint, q)
		if err != nil {
			n.Detach(target)
			return nil, err
		}
		for _, p := range e.Addresses {
			addrs = append(addrs, p.Addr())
		}
	}
	return addrs, nil
}

// Detach is like runNetwork.Detach.
func (n *runEndpoints) Detach(string) {
	ctx, cancel := context.WithTimeout(context.Background(), detachTimeout)
	defer cancel()
	for _, id := range n.joined {
		_ = client.Do(ctx, n.inv.Client(), api.LeaveEndpoint, api.EndpointRef{EndpointID: id})
	}
}
