package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/tool/migrate"
	"weave.example/weave/internal/view/console"
)

func (inv *invocation) peerVerbs() []*cli.Command {
	repair := &cli.BoolFlag{Name: "repair", Usage: "settle disagreements first"}
	return []*cli.Command{
		{
			Name: "connect", ArgsUsage: "[<peer> ...]", Usage: "connect to more peers", Action: inv.connect,
			Description: "A peer with another password must admit this host. It does so by itself if it has this user's home.\n" +
				"Otherwise this tries ssh, on a terminal, or prints the command to run there.",
			Flags: []cli.Flag{&cli.BoolFlag{Name: "replace", Usage: "replace the list of peers"}},
		},
		{Name: "forget", ArgsUsage: "<peer> ...", Usage: "stop dialling peers, by address or by name", Action: inv.forget},
		{
			Name: "rmpeer", ArgsUsage: "<peer-id> ...", Usage: "take over the addresses of dead peers", Flags: []cli.Flag{waitFlag()},
			Description: "Do not remove a peer that is alive but cut off: both sides would allocate the same addresses.", Action: inv.rmpeer,
		},
		{
			Name: "expel", ArgsUsage: "<peer-id> ...", Usage: "cut hosts off from the network, and take over their addresses", Flags: []cli.Flag{waitFlag()},
			Description: "All hosts refuse them until 'weave admit'. Change the password too, or they can join again with a new key.", Action: inv.expel,
		},
		{
			Name: "admit", ArgsUsage: "<peer-id> ...", Usage: "let in hosts that were removed or expelled, or reinstalled under their old name", Action: inv.admit,
			Description: "It also takes the secret that 'weave connect' has printed on another host; - reads that from standard input.",
		},
		{Name: "prime", Usage: "wait until the peers have divided the address range", Flags: []cli.Flag{waitFlag()}, Action: inv.prime},
		{
			Name: "ipam", Usage: "check how the peers divide the address range",
			Flags: []cli.Flag{repair},
			Subcommands: []*cli.Command{
				listing(&cli.Command{Name: "check", Usage: "show each peer's share, and any conflicts", Flags: []cli.Flag{repair}, Action: inv.checkSpace}),
			},
		},
		inv.passwordVerb(),
	}
}

func (inv *invocation) connect(c *cli.Context) error {
	replace := c.Bool("replace")
	if c.NArg() == 0 && !replace {
		return misused(c.Command, "<peer> is missing")
	}
	err := client.Do(c.Context, inv.Client(), api.Connect, api.Targets{Peers: c.Args().Slice(), Replace: replace})
	return cmp.Or(err, inv.sayConnected(inv.pair(c.Context, c.Args().Slice())))
}

func (inv *invocation) forget(c *cli.Context) error {
	return client.Do(c.Context, inv.Client(), api.Forget, api.Targets{Peers: c.Args().Slice()})
}

// expel cuts hosts off from the network, names their clients, and then takes over their address ranges.
func (inv *invocation) expel(c *cli.Context) error {
	for _, peer := range c.Args().Slice() {
		name, err := client.Call(c.Context, inv.Client(), api.Expel, api.PeerRef{Peer: peer})
		if err != nil {
			return err
		}
		inv.warnOfClients(c.Context, peer, name)
		if err := inv.Print(inv.takeOver(c, peer, name)); err != nil {
			return err
		}
	}
	return nil
}

// takeOver takes over the addresses of an expelled host, and returns the text of rmpeer. peer is what the user calls it.
func (inv *invocation) takeOver(c *cli.Context, peer, name string) (string, error) {
	text, err := inv.callWithProgress(c, func(ctx context.Context) (string, error) {
		return client.Text(ctx, inv.quietClient(), api.RemovePeer, api.PeerRef{Peer: name}) // the host need not own addresses
	})
	if err != nil && !launch.IsAbsent(err) { // absent: this daemon does not allocate addresses
		_, message := inv.outcome(err)
		return "", console.Exit(console.CodeFailed, fmt.Sprintf("%s is expelled, but its addresses are not taken over: %s\nTry 'weave rmpeer %s'", peer, message, name))
	}
	return text, nil
}

// warnOfClients lists the clients that an expelled host added. They stay in the network, and that host may have their keys. peer is the
// host as the user typed it, and name its peer name.
func (inv *invocation) warnOfClients(ctx context.Context, peer, name string) {
	all, err := client.Get(ctx, inv.Client(), api.ListClients)
	if err != nil {
		inv.Warn("cannot list the clients that %s added (%v): see 'weave client list --json'", peer, err)
	}
	var commands strings.Builder
	for _, added := range all {
		if added.AddedBy == name {
			commands.WriteString("\n  weave client remove " + added.Name)
		}
	}
	if commands.Len() > 0 {
		inv.Warn("the clients that %s added stay in the network, and it may have their keys. To remove them:%s", peer, &commands)
	}
}

func (inv *invocation) admit(c *cli.Context) error {
	for _, peer := range c.Args().Slice() {
		var err error
		if isPairing(peer) {
			err = inv.admitSecret(c.Context, peer)
		} else {
			_, err = client.Call(c.Context, inv.Client(), api.Admit, api.PeerRef{Peer: peer})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// prime waits until the peers have agreed on how to divide the address range.
func (inv *invocation) prime(c *cli.Context) error {
	return inv.Print(inv.callWithProgress(c, func(ctx context.Context) (string, error) {
		return "", client.Do(ctx, inv.Client(), api.Prime, api.None{})
	}))
}

// rmpeer takes over the address ranges of dead peers. After a failure it continues with the next peer.
func (inv *invocation) rmpeer(c *cli.Context) error {
	if err := migrate.CheckFinished(inv.Dirs); err != nil {
		return err
	}
	var result error
	for _, peer := range c.Args().Slice() {
		err := inv.Print(inv.callWithProgress(c, func(ctx context.Context) (string, error) {
			return client.Text(ctx, inv.Client(), api.RemovePeer, api.PeerRef{Peer: peer})
		}))
		if code, message := inv.outcome(err); code == console.CodeFailed {
			inv.Say(message)
			result = console.Exit(console.CodeFailed, "")
		} else if err != nil {
			return err
		}
	}
	return result
}

// checkSpace prints how the address range is divided and any inconsistencies. With --repair it repairs them first.
func (inv *invocation) checkSpace(c *cli.Context) error {
	if c.Bool("repair") {
		done, err := client.Text(c.Context, inv.Client(), api.RepairSpace, api.None{})
		if err == nil && c.Bool("json") { // standard output is one JSON value
			inv.Say(strings.TrimSuffix(done, "\n"))
		} else if err := inv.Print(done, err); err != nil {
			return err
		}
	}
	if c.Bool("json") {
		report, err := client.Get(c.Context, inv.Client(), api.GetReport)
		switch {
		case err != nil:
			return err
		case report.IPAM == nil:
			return console.Exit(console.CodeFailed, api.NoAllocator)
		}
		return printList(inv, c, report.IPAM, "")
	}
	text, err := client.Text(c.Context, inv.Client(), api.CheckSpace, api.None{})
	if launch.IsAbsent(err) {
		return console.Exit(console.CodeFailed, api.NoAllocator)
	}
	return inv.Print(text, err)
}
