package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/tool/check"
	"weave.example/weave/internal/tool/migrate"
	"weave.example/weave/internal/view/console"
)

func (inv *invocation) launchVerb() *cli.Command {
	return &cli.Command{
		Name: "launch", ArgsUsage: "[<peer> ...]", Usage: "start weave on this host and connect to peers", Flags: launchFlags(),
		Description: "In a pipe it prints the daemon's id. One peer that is already in the network is enough.\n" +
			"Under systemd the daemon runs in weave.service, and also takes options from weave.conf.\n" +
			"With --runtime=podman it also sets Podman up; 'weave reset' undoes that.\n" +
			"The first launch makes a password unless it is given one. Peers are paired as by 'weave connect'.",
		Action: inv.launch,
	}
}

// launch starts the daemon, in the background unless --foreground is given.
func (inv *invocation) launch(c *cli.Context) error {
	if isService(c) {
		if taken, err := inv.TakeLaunch(c.Context); taken {
			return err
		}
	}
	if err := inv.prepareLaunch(c); err != nil {
		return err
	}
	return inv.Dirs.Explain(inv.start(c))
}

func (inv *invocation) start(c *cli.Context) error {
	if err := inv.MakeWay(c.Context, isService(c)); err != nil { // before readOptions, which would wait for the running daemon's port
		if code, text := inv.outcome(err); code == console.CodeRunning && c.IsSet("join") {
			return console.Exit(code, text+"\n'weave join INVITATION' works while it runs.")
		}
		return err
	}
	opts, err := inv.options(c)
	if err != nil {
		return err
	}
	if isService(c) {
		migrate.AwaitRouter(c.Context, inv.Dirs)
	}
	if err := migrate.CheckLaunch(c.Context, inv.Dirs, opts.Node); err != nil {
		return err
	}
	given := inv.givenOptions(c, opts.Node)
	if c.Bool("foreground") {
		if isService(c) {
			inv.AwaitAddress(c.Context, opts.Node.Host)
		}
		opts.Given = &given
		if err := inv.checkHost(c, opts); err != nil {
			return err
		}
		if c.IsSet("password") && !inv.file.has("password") {
			inv.Warn("every user of this machine can read the password on the command line (ps) while weave runs: use --password-file FILE")
		}
		return inv.Foreground(opts)
	}
	if targets := opts.Node.Peers; len(targets) > 0 && !opts.Node.Resume {
		opts.Pair = func() { inv.pair(c.Context, targets) }
	}
	invitation := opts.Node.Invitation
	joins := invitation != "" && !opts.StandingInvitation && !node.JoinedWith(inv.Dirs.State, invitation)
	err = inv.Background(c.Context, opts, given, func(out console.Streams) error {
		early := *inv
		early.Streams = out
		return early.checkHost(c, opts)
	})
	switch {
	case joins && inv.JoinedAnyway(c.Context, err, invitation):
		inv.Warn("the join was complete by then, so weave starts again; 'weave log' says what has given way to the network")
		return inv.Background(context.WithoutCancel(c.Context), opts, given, func(console.Streams) error { return nil })
	case joins && errors.Is(err, launch.ErrDied):
		return errors.New(textNotJoined)
	}
	return err
}

// options returns the checked options of a launch that prepareLaunch has completed.
func (inv *invocation) options(c *cli.Context) (launch.Options, error) {
	opts, err := readOptions(c, inv.Dirs)
	if err = cmp.Or(err, checkPeers(inv.file.peers, false)); err != nil {
		return opts, inv.file.locate(err)
	}
	cfg := &opts.Node
	cfg.Peers = append(cfg.Peers, inv.file.peers...)
	for _, e := range config.Engines {
		if cfg.Engines.Auto && inv.chose(c, e.Name+"-api") {
			cfg.Engines.Named = append(cfg.Engines.Named, e.Name)
		}
	}
	// Passwords that the unit's file had at the last start must not replace those that were added since.
	cfg.Restarted = inv.file.continued || cfg.Resume && inv.file.implied && (inv.file.has("password") || inv.file.has("password-file"))
	opts.Unit, opts.Inherited = inv.unit, inv.file.inherited
	opts.StandingInvitation = cfg.Invitation != "" && (inv.file.has("join") || !c.IsSet("join") || c.Bool("foreground"))
	return opts, nil
}

// isService reports whether a service manager runs this launch.
func isService(c *cli.Context) bool { return c.Bool("foreground") && os.Getenv("NOTIFY_SOCKET") != "" }

// checkHost warns of options and settings of the host that may not work as the user expects, and creates the directories.
func (inv *invocation) checkHost(c *cli.Context, opts launch.Options) error {
	inv.sayFile()
	if inv.file.path == "" && !c.Bool("foreground") {
		if path := inv.UnitConfig(c.Context); path != "" && hasSettings(path, c) && inv.unit == nil {
			inv.Warn("this launch runs outside weave.service, and does not read %s: add --config %[1]s", path)
		}
	}
	for _, address := range opts.Node.Proxy.Open() {
		inv.Warn("whoever reaches %s can be root on this host: let the proxy ask for certificates (--tlsverify), or listen elsewhere (-H)", address)
	}
	for _, row := range launchOptions() {
		if row.ignored != "" && c.IsSet(row.name()) {
			inv.Warn("--%s is ignored: %s", row.name(), row.ignored)
		}
	}
	for _, problem := range launch.Unresolved(c.Context, opts.Node.Peers) {
		inv.Warn("%v; weave starts, and tries it again and again", problem)
	}
	if err := inv.checkNameServer(c, opts.Node.Names); err != nil {
		return err
	}
	if err := inv.checkRange(c, opts.Node); err != nil {
		return err
	}
	return inv.CheckHost(c.Context, opts.Node)
}

// checkNameServer refuses an address that this host lacks. That of an earlier launch may come later at boot, as docker0's does.
func (inv *invocation) checkNameServer(c *cli.Context, cfg config.NameConfig) error {
	const option = "dns-listen-address"
	saved := slices.ContainsFunc(inv.file.used, func(one setting) bool { return one.name == option && one.saved })
	if cfg.Domain == "" || saved || isService(c) || launch.HasAddress(cfg.Listen.Addr()) {
		return nil
	}
	return inv.file.locate(config.CausedBy(fmt.Errorf("--%s %v is not an address of this host", option, cfg.Listen.Addr()), option))
}

// checkRange checks that the range overlaps no route of the host, which could not reach both. An overlap is an error only for the first
// launch with the default range: later, containers depend on it. A join checks the network's range itself.
func (inv *invocation) checkRange(c *cli.Context, all config.Config) error {
	cfg := all.Addresses
	if !cfg.Range.IsValid() || cfg.Unchosen && all.Invitation != "" {
		return nil
	}
	if !inv.Dirs.Launched() {
		inv.warnNeeded(c, all)
	}
	route, err := config.OverlappingRoute(cfg.Range)
	switch {
	case err != nil:
		inv.Warn("cannot compare --ipalloc-range with the host's routes: %v", err)
	case route == "":
	case c.IsSet("ipalloc-range"):
		inv.Warn("Specified --ipalloc-range %s overlaps with existing route on host.\n"+
			"Unless this is deliberate, you must pick another range and set it on all hosts.", cfg.Range)
	case node.TakenRange(inv.Dirs.State).IsValid():
	case inv.hadDefaultRange():
		inv.Warn("the range %s overlaps this host's route to %s; weave starts, and 'weave status' says what to do", cfg.Range, route)
	default:
		return console.Exit(console.CodeFailed, fmt.Sprintf("Network %s overlaps with existing route %s on host.\n"+
			"ERROR: Default --ipalloc-range %s overlaps with existing route on host.\n"+
			"You must pick another range and set it on all hosts.", cfg.Range, route, cfg.Range))
	}
	return nil
}

// hadDefaultRange reports whether weave has run here, and its last launch named no range.
func (inv *invocation) hadDefaultRange() bool {
	last, _ := inv.Dirs.LastLaunch() // unreadable options count as none
	if last == nil {
		return inv.Dirs.Launched()
	}
	return !slices.ContainsFunc(slices.Concat(last.Options, last.File), func(o launch.SavedOption) bool { return o.Name == "ipalloc-range" })
}

// warnNeeded warns of the addresses in the range that this host uses without a route of their own.
func (inv *invocation) warnNeeded(c *cli.Context, cfg config.Config) {
	asked := check.Options{Range: cfg.Addresses.Range, Resolv: cfg.Names.ResolvConf, Upstreams: cfg.Names.Upstreams}
	for _, peer := range cfg.Peers {
		host, _, _ := api.ParseTarget(peer) // the options are checked
		asked.Hosts = append(asked.Hosts, check.Host{Name: peer, Host: host})
	}
	if text := check.Needed(c.Context, asked); text != "" {
		inv.Warn("%s", text)
	}
}

// chooseListeners moves a read-only listener next to the daemon's port if it has its default address and that is taken.
func chooseListeners(c *cli.Context, cfg *config.Config) {
	for _, l := range []struct {
		flag, usual string
		addr        *string
		port        int
	}{
		{"http-addr", launch.DefaultHTTP, &cfg.Listeners.HTTP, cfg.Port + 1}, {"status-addr", launch.DefaultStatus, &cfg.Listeners.Status, cfg.Port - 1},
	} {
		usual := netip.MustParseAddrPort(l.usual)
		if !c.IsSet(l.flag) && *l.addr == l.usual && !config.PortFree(c.Context, usual.Addr(), int(usual.Port())) {
			*l.addr = netip.AddrPortFrom(usual.Addr(), uint16(l.port)).String()
		}
	}
}
