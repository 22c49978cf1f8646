package main

import (
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
)

// verbs returns all commands, in the order of the help.
func (inv *invocation) verbs() []*cli.Command {
	return slices.Concat(
		under("Daemon", inv.daemonVerbs()...),
		under("Peers", inv.peerVerbs()...),
		under("Containers", inv.containerVerbs()...),
		under("Host and network", inv.hostVerbs()...),
		under("Access", inv.accessVerbs()...),
		under("Names", inv.nameVerbs()...),
		under("Testing", inv.labVerb(applyToLab)),
		under("Status", inv.reportVerbs()...),
		inv.completionVerbs(),
		[]*cli.Command{
			{
				Name: "oci-hook", Hidden: true, Usage: "what Podman runs", Action: inv.ociHook,
				Flags: []cli.Flag{allFlag(), &cli.StringFlag{Name: "stage", Usage: "`when` it runs"}},
			},
			{Name: "managed-plugin", Hidden: true, Usage: "what Docker runs as a managed plugin", Action: inv.managedPlugin},
			{Name: "systemd", Hidden: true, Usage: "what the units and the packages' scripts run", Subcommands: inv.systemdVerbs()},
			{Name: netavarkVerb, Hidden: true, Usage: "what Podman runs for networks", ArgsUsage: "<command> [<namespace>]", Action: inv.netavark},
		},
	)
}

func (inv *invocation) daemonVerbs() []*cli.Command {
	return []*cli.Command{
		{
			Name: "launch", ArgsUsage: "[<peer> ...]", Usage: "start weave on this host and connect to peers", Flags: launchFlags(),
			Description: "Prints the daemon's id. One peer that is already in the network is enough.\n" +
				"With --runtime=podman it also sets Podman up; 'weave reset' takes that back.\n" +
				"With a password the whole network leaves the clear kernel path: traffic is encrypted, which is slower.",
			Before: inv.prepareLaunch, Action: inv.launch,
		},
		{
			Name: "check", ArgsUsage: "[<peer> ...]", Usage: "find out what keeps weave from working here, and with other hosts",
			Flags: []cli.Flag{
				&cli.BoolFlag{Name: "json", Usage: "print findings as JSON"},
				&cli.IntFlag{Name: "port", Usage: "`port` that launch is to get", Value: config.DefaultPort},
				&cli.StringFlag{Name: "ipalloc-range", Usage: "`subnet` that launch is to get", Value: config.DefaultRange},
				&cli.StringSliceFlag{Name: "password", KeepSpace: true, Usage: "`password` to try with the peers", DefaultText: "$WEAVE_PASSWORD"},
				&cli.StringFlag{Name: "password-file", Usage: "`file` with such passwords; - is standard input"},
			},
			Description: "Before or after launch. Nothing is changed. Only <peer>, or the hosts that this one connects to, are sent anything.",
			Action:      inv.hostCheck,
		},
		inv.kubeVerb(),
		{Name: "stop", Usage: "stop the daemon; containers keep their interfaces", Action: inv.stop},
		{
			Name: "reset", Usage: "stop the daemon, and remove everything that weave made on this host", Action: inv.reset,
			Flags: []cli.Flag{&cli.BoolFlag{Name: "force", Usage: "even if the daemon is down and cannot hand over its addresses"}},
		},
		{
			Name: "backup", ArgsUsage: "<file>", Usage: "write this host's state to a file; - is standard output", Action: inv.backup,
			Description: "It holds the host's key and the network's passwords.",
		},
		{
			Name: "restore", ArgsUsage: "<file>", Usage: "go on with the state of a backup, here or on another machine", Action: inv.restore,
			Description: "It takes the place of the present one, and a daemon that runs starts again. The host that it was made on must be gone.",
		},
	}
}

func (inv *invocation) peerVerbs() []*cli.Command {
	return []*cli.Command{
		{
			Name: "connect", ArgsUsage: "[<peer> ...]", Usage: "connect to more peers", Action: inv.connect,
			Flags: []cli.Flag{&cli.BoolFlag{Name: "replace", Usage: "replace the list of peers"}},
		},
		{
			Name: "invite", ArgsUsage: "[<address> ...]", Usage: "print the command with which another host joins",
			Flags: []cli.Flag{
				&cli.StringFlag{Name: "for", Usage: "let in any number of hosts for this `time`, such as 2h", DefaultText: "one host, within a day"},
				&cli.BoolFlag{Name: "cancel", Usage: "withdraw this host's invitations"},
			},
			Description: "<address> is where it finds this host, if not at its own. A network without a password gets one by this,\n" +
				"and all its hosts leave the clear kernel path.",
			Action: inv.invite,
		},
		{Name: "forget", ArgsUsage: "<peer> ...", Usage: "stop dialling peers", Action: inv.forget},
		{
			Name: "rmpeer", ArgsUsage: "<peer-id> ...", Usage: "take over the addresses of dead peers", Flags: []cli.Flag{waitFlag()},
			Description: "Do not remove a peer that is alive but cut off: both sides would allocate the same addresses.", Action: inv.rmpeer,
		},
		{
			Name: "expel", ArgsUsage: "<peer-id> ...", Usage: "cut hosts off from the network, and take over their addresses", Flags: []cli.Flag{waitFlag()},
			Description: "All hosts refuse them until 'weave admit'. Whoever knows the password can join with a new key: change it as well.", Action: inv.expel,
		},
		{Name: "admit", ArgsUsage: "<peer-id> ...", Usage: "let in hosts that were expelled, or reinstalled under their old name", Action: inv.admit},
		{Name: "prime", Usage: "wait until the peers have divided the address range", Flags: []cli.Flag{waitFlag()}, Action: inv.prime},
		{
			Name: "ipam", Usage: "check how the peers divide the address range",
			Flags:       []cli.Flag{&cli.BoolFlag{Name: "repair", Usage: "settle disagreements first"}},
			Subcommands: []*cli.Command{{Name: "check", Usage: "show the shares, and what is wrong with them", Action: inv.checkSpace}},
		},
		{
			Name: "password", Usage: "change the network's password while it works", Subcommands: inv.passwordVerbs(),
			Flags: []cli.Flag{&cli.StringFlag{Name: "file", Usage: "`file` with the password to add or retire; - is standard input"}},
		},
	}
}

func (inv *invocation) containerVerbs() []*cli.Command {
	return []*cli.Command{
		{
			Name: "attach", ArgsUsage: "[<addr> ...] <target>", Usage: "connect a container to the network and print its addresses",
			Flags: []cli.Flag{
				&cli.StringSliceFlag{Name: "name", Usage: "`name` to register; without a dot it is one of the domain"},
				&cli.StringFlag{Name: "h", Usage: "full `name` to register, such as web.weave.local"},
				&cli.BoolFlag{Name: "without-dns", Usage: "register no name"},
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
		inv.runVerb(),
		inv.psVerb(),
		{
			Name: "env", Usage: "print shell commands that point docker to the proxy: eval $(weave env)", Action: inv.env,
			Flags: []cli.Flag{&cli.BoolFlag{Name: "restore", Usage: "print commands that undo this"}},
		},
		{Name: "config", Usage: "print the option that points docker to the proxy: docker $(weave config) ps", Action: inv.config},
		{Name: "docker-bridge-ip", Usage: "print the address of Docker's bridge", Action: inv.dockerBridgeIP},
		{
			Name: "setup-podman", Usage: "make Podman attach its containers, and know networks of weave", Action: inv.setupPodman,
			Flags: []cli.Flag{
				allFlag(), &cli.BoolFlag{Name: "remove", Usage: "undo it"},
				&cli.StringFlag{Name: "hooks-dir", Usage: "write to this `directory`", DefaultText: "where Podman looks"},
			},
		},
		{
			Name: "setup-cni", Usage: "install weave's plugins for container runtimes that use CNI", Action: inv.setupCNI,
			Flags: []cli.Flag{
				&cli.BoolFlag{Name: "remove", Usage: "undo it"},
				&cli.StringFlag{Name: "bin-dir", Usage: "put the plugins into this `directory`", Value: cniBinDir},
				&cli.StringFlag{Name: "conf-dir", Usage: "write the network's configuration to this `directory`", Value: cniConfDir},
				&cli.BoolFlag{Name: "copy", Usage: "copy the program, where the runtime does not see it: from a container"},
			},
			Description: "These are containerd, CRI-O, Podman with its CNI backend, and Kubernetes with them.",
		},
	}
}

// allFlag returns the flag that setup-podman and oci-hook share.
func allFlag() cli.Flag {
	return &cli.BoolFlag{Name: "all", Usage: "all containers, not only those that ask for it"}
}

func (inv *invocation) hostVerbs() []*cli.Command {
	return []*cli.Command{
		{
			Name: "expose", ArgsUsage: "[<addr> ...]", Usage: "give this host addresses in the network and print them", Action: inv.expose,
			Flags: []cli.Flag{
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
				&cli.StringSliceFlag{Name: "publish", Usage: "remove this published `port`, and no address unless one is given"},
				&cli.StringSliceFlag{Name: "import", Usage: "the same of an imported `port`"},
			},
		},
		{Name: "service", Usage: "forward ports into the network and out of it", Subcommands: inv.serviceVerbs()},
		{
			Name: "proxy", ArgsUsage: "[<ip>:<port>]", Usage: "start a SOCKS5 and HTTP proxy into the network", Action: inv.proxyVerb,
			Flags:       []cli.Flag{&cli.BoolFlag{Name: "off", Usage: "stop it"}},
			Description: "It listens on " + defaultHostProxy + " by default.",
		},
		{
			Name: "ping", ArgsUsage: "<name>|<ip>", Usage: "ping a container", Action: inv.ping,
			Flags: []cli.Flag{&cli.IntFlag{Name: "c", Usage: "`number` of requests", Value: 4}},
		},
		{Name: "dial", ArgsUsage: "<name>|<ip> <port>", Usage: "check whether a TCP port in the network answers", Action: inv.dial},
		{Name: "nc", ArgsUsage: "<name>|<ip> <port>", Usage: "connect standard input and output to a TCP port in the network", Action: inv.nc},
	}
}

func (inv *invocation) accessVerbs() []*cli.Command {
	return []*cli.Command{
		{Name: "policy", Usage: "say who may talk to whom on the network", Subcommands: inv.policyVerbs()},
		inv.clientVerb(),
	}
}

func (inv *invocation) nameVerbs() []*cli.Command {
	return []*cli.Command{
		{
			Name: "dns-add", ArgsUsage: "[<ip> ...] [<target>]", Usage: "register a name", Flags: nameFlags("the container's own"), Action: inv.dnsAdd,
			Description: "Without <target> the name belongs to addresses outside the network; this needs -h.",
		},
		{Name: "dns-remove", ArgsUsage: "[<ip> ...] [<target>]", Usage: "remove names", Flags: nameFlags("all of the target's"), Action: inv.dnsRemove},
		{Name: "dns-lookup", ArgsUsage: "<name>", Usage: "print the addresses of a name", Action: inv.dnsLookup},
		{Name: "dns-args", Usage: "print the options with which 'docker run' uses the names", Action: inv.dnsArgs},
		{
			Name: "dns-setup", Usage: "print how this host can use the names", Action: inv.dnsSetup,
			Flags: []cli.Flag{&cli.BoolFlag{Name: "apply", Usage: "do it"}},
		},
	}
}

func (inv *invocation) reportVerbs() []*cli.Command {
	return []*cli.Command{
		inv.statusVerb(),
		inv.uiVerb(),
		inv.topVerb(),
		inv.traceVerb(),
		inv.captureVerb(),
		{
			Name: "report", Usage: "show everything, as JSON", Action: inv.report,
			Flags: []cli.Flag{&cli.StringFlag{Name: "f", Usage: "fill in a Go `template` instead, such as '{{.Router.Name}}'"}},
		},
		{
			Name: "log", Usage: "show the daemon's log",
			Action: func(c *cli.Context) error { return inv.log(c.Context, c.Int("n"), c.Bool("f")) },
			Flags: []cli.Flag{
				&cli.BoolFlag{Name: "f", Usage: "follow it: go on with what is written from now on"},
				&cli.IntFlag{Name: "n", Usage: "last `lines` only", Value: -1, DefaultText: "all, 10 with -f"},
			},
		},
		{Name: "version", Usage: "show the version of this program and of the daemon", Action: inv.version},
		{Name: "help", ArgsUsage: "[<command>]", Usage: "explain weave, or a command"},
	}
}

func (inv *invocation) report(c *cli.Context) error {
	if c.IsSet("f") {
		return inv.print(inv.client().Format(c.Context, c.String("f")))
	}
	return inv.print(inv.client().Report(c.Context))
}

func (inv *invocation) version(c *cli.Context) error {
	running, err := inv.client().Version(c.Context)
	if err != nil {
		running = api.Version
	}
	return inv.print(fmt.Sprintf("weave script %s\nweave %s\n", api.Version, running), nil)
}
