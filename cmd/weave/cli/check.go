package cli

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/platform/podman"
	"weave.example/weave/internal/tool/check"
	"weave.example/weave/internal/tool/migrate"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/internal/view/console"
)

func (inv *invocation) checkVerb() *cli.Command {
	return &cli.Command{
		Name: "check", ArgsUsage: "[<peer> ...]", Usage: "diagnose this host and its connections to peers",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "json", Usage: "print findings as JSON"},
			&cli.IntFlag{Name: "port", Usage: "`port` that you will give to launch", Value: config.DefaultPort},
			&cli.StringFlag{Name: "ipalloc-range", Usage: "`subnet` that you will give to launch", Value: config.DefaultRange},
			&cli.StringSliceFlag{Name: "password", KeepSpace: true, Usage: "`password` to try with the peers", DefaultText: "$WEAVE_PASSWORD"},
			&cli.StringFlag{Name: "password-file", Usage: "`file` with such passwords; - is standard input"},
		},
		Description: "It needs no daemon, and changes nothing. It contacts only the name servers, and <peer> or else this host's peers.",
		Action:      inv.hostCheck,
	}
}

// hostCheck prints the findings of `weave check` for this host and the named peers, one per line.
func (inv *invocation) hostCheck(c *cli.Context) error {
	asked, err := inv.asked(c)
	if err != nil {
		return err
	}
	var found []check.Finding
	report := func(f check.Finding) {
		found = append(found, f)
		if !c.Bool("json") {
			_ = inv.Print(fmt.Sprintf("%-7s  %s: %s\n", f.Level, f.Topic, f.Text), nil) // the reader may have closed the pipe
		}
	}
	if err := migrate.Obstacle(c.Context, inv.Dirs, dockerEndpoint()); err != nil && !(migrate.IsGateway(err) && asked.Running) {
		report(check.Finding{Level: check.Problem, Topic: "Weave Net", Text: err.Error()})
	}
	if asked.Running {
		daemon, _ := inv.Report(c.Context)
		reportDaemon(daemon, report)
	} else if !asked.Fresh {
		why, _, _ := strings.Cut(inv.Absence(), "\n") // without the line for Weave Net's scripts
		report(check.Finding{Level: check.Warning, Topic: "daemon", Text: why})
	}
	setup := podman.Setup{Streams: inv.Streams, Dirs: &inv.Dirs}
	if text, err := setup.Check(c.Context); err != nil {
		report(check.Finding{Level: check.Warning, Topic: "Podman's networks", Text: err.Error()})
	} else if text != "" {
		report(check.Finding{Level: check.Fine, Topic: "Podman's networks", Text: text})
	}
	check.Run(c.Context, asked, report)
	if c.Bool("json") {
		if err := inv.Print(fileutil.IndentedJSON(found), nil); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(found, func(f check.Finding) bool { return f.Level == check.Problem }) {
		return console.Exit(console.CodeFailed, "")
	}
	return nil
}

// reportDaemon repeats the running daemon's problems.
func reportDaemon(daemon api.Report, report func(check.Finding)) {
	level := check.Warning
	if daemon.Policy != nil && daemon.Policy.Closed {
		level = check.Problem
	}
	for _, p := range daemon.Problems {
		switch p.Kind {
		case api.ProblemPolicy:
			report(check.Finding{Level: level, Topic: "policy", Text: p.Text})
		default:
			report(check.Finding{Level: check.Warning, Topic: "daemon", Text: p.Text})
		}
	}
}

// asked returns what to check. If a daemon runs, its settings replace the flags, and its peers are the default hosts.
func (inv *invocation) asked(c *cli.Context) (check.Options, error) {
	asked := check.Options{
		Root: os.Geteuid() == 0, Port: c.Int("port"), Loopback: []string{launch.DefaultHTTP, launch.DefaultStatus}, Resolv: config.DefaultResolv,
		Engines: map[string]string{},
	}
	if asked.Port < 1 || asked.Port > 65534 {
		return asked, fmt.Errorf("invalid --port %d, should be 1 to 65534", asked.Port)
	}
	engines, err := config.ParseEngineFlags("auto", map[string]string{config.EngineDocker: dockerEndpoint()})
	if err != nil {
		return asked, err
	}
	for _, e := range config.Engines {
		if path, local := strings.CutPrefix(engines.Endpoint(e.Name), "unix://"); local {
			asked.Engines[e.Name] = path
		}
	}
	subnet := c.String("ipalloc-range")
	asked.Fresh = !inv.Dirs.Launched()
	report, running := inv.settledReport(c.Context)
	if running {
		inv.askAboutDaemon(report, &asked)
		asked.Running, asked.Port, asked.Encrypted = true, report.Router.Port, report.Router.Encryption
		if report.IPAM != nil {
			subnet = report.IPAM.Range
		}
		if c.Int("port") != asked.Port {
			inv.warnIdle(c, when("while weave runs with another value"), "port")
		}
		if c.String("ipalloc-range") != subnet {
			inv.warnIdle(c, when("while weave runs with another value"), "ipalloc-range")
		}
	} else if asked.Root && !asked.Fresh {
		asked.Left = node.BridgeOf(inv.Dirs.State)
	}
	// A running daemon's passwords take precedence over the environment.
	if !asked.Running || c.IsSet("password") || c.IsSet("password-file") {
		if asked.Passwords, err = launchPasswords(c); err != nil {
			return asked, err
		}
	}
	if subnet != "" {
		if asked.Range, err = netip.ParsePrefix(subnet); err != nil {
			return asked, fmt.Errorf("invalid --ipalloc-range %q, should look like %s", subnet, config.DefaultRange)
		}
	}
	names := c.Args().Slice()
	if len(names) == 0 {
		names = peersOf(report)
	}
	for _, name := range names {
		host, port, err := api.ParseTarget(name)
		if err != nil {
			return asked, err
		}
		h := check.Host{Name: name, Host: host, Port: asked.Port, Path: pathTo(report, host, port)}
		if port != "" {
			h.Port, _ = strconv.Atoi(port) // ParseTarget has checked it
		}
		last := failedAttempt(report, host, h.Port)
		h.Refusal = last.Refusal
		h.Target = slices.Contains(report.Router.Targets, name)
		asked.Hosts = append(asked.Hosts, h)
	}
	return asked, nil
}

// probeWait is how long check waits for the daemon's first probe of a kernel path, which fails after 5 s.
const probeWait = 10 * time.Second

// settledReport returns the daemon's report, after the probes that are under way.
func (inv *invocation) settledReport(ctx context.Context) (report api.Report, running bool) {
	waiting, cancel := context.WithTimeout(ctx, probeWait)
	defer cancel()
	wait.Until(waiting, 5*launch.PollInterval, func() bool {
		report, running = inv.Report(ctx)
		return !slices.ContainsFunc(report.Router.Connections, func(c api.Connection) bool { return c.Path != nil && c.Path.Blocked == api.BlockedUntried })
	})
	return report, running
}

// askAboutDaemon adds the running daemon's bridge and name servers to what is checked.
func (inv *invocation) askAboutDaemon(report api.Report, asked *check.Options) {
	asked.Chosen = !inv.hadDefaultRange()
	if report.IPAM != nil && (report.Policy == nil || !report.Policy.Closed) {
		asked.Bridge = node.BridgeOf(inv.Dirs.State)
		for _, text := range []string{report.IPAM.Range, report.IPAM.RangeIPv6} {
			if subnet, err := netip.ParsePrefix(text); err == nil {
				asked.Subnets = append(asked.Subnets, subnet)
			}
		}
	}
	if report.DNS == nil {
		return
	}
	asked.Domain = report.DNS.Domain
	if at, err := netip.ParseAddrPort(report.DNS.Address); err == nil && launch.HasAddress(at.Addr()) {
		asked.NameServer = at
	}
	for _, text := range report.DNS.Upstream {
		at, _ := netip.ParseAddrPort(text)
		if a, err := netip.ParseAddr(text); err == nil {
			at = netip.AddrPortFrom(a, config.PortDNS)
		}
		asked.Upstreams = append(asked.Upstreams, at)
	}
}

// peersOf returns the daemon's targets, and the discovered hosts that it cannot reach or that refuse its password.
func peersOf(report api.Report) []string {
	names := slices.Clone(report.Router.Targets)
	for _, conn := range report.Router.Connections {
		host, port, _ := api.ParseTarget(conn.Address)
		named := slices.ContainsFunc(names, func(name string) bool {
			h, p, _ := api.ParseTarget(name)
			return h == host && cmp.Or(p, strconv.Itoa(report.Router.Port)) == port
		})
		if !named && (conn.Refusal != "" || conn.Error != "" && !conn.Needless && !conn.Standby) {
			names = append(names, conn.Address)
		}
	}
	return names
}

// failedAttempt returns the daemon's last attempt to connect to a host, or the zero value unless it has failed.
func failedAttempt(report api.Report, host string, port int) api.Connection {
	for _, conn := range report.Router.Connections {
		h, p, _ := api.ParseTarget(conn.Address)
		if h == host && p == strconv.Itoa(port) && (conn.State == api.StateFailed || conn.State == api.StateRetrying) {
			return conn
		}
	}
	return api.Connection{}
}

// pathTo returns the path of frames to a host, or nil if the daemon is not connected to it. port may be "".
func pathTo(report api.Report, host, port string) *api.Path {
	for _, conn := range report.Router.Connections {
		at, _, _ := api.ParseTarget(conn.Address)
		if conn.State != api.StateEstablished || conn.Path == nil || at != host && conn.Path.NickName != host && conn.Path.Name != host {
			continue
		}
		p := conn.Path
		if port != "" && !strings.HasSuffix(conn.Address, ":"+port) && !strings.HasSuffix(p.Address, ":"+port) {
			continue // another daemon, or none, has that port
		}
		return p
	}
	return nil
}
