package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/resolvconf"
	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/internal/util/textfile"
)

// Every option of launch is one row in a table below: its flag, its help, its check, and the field that receives its value. The command
// line, the configuration file, the help and `weave kube` all use these rows. The supervisor and the daemon get the filled fields as JSON
// (see launch.Options), so a new option needs only a row and a field of config.Config.

// certEnv names the directory of the proxy's certificates.
const certEnv = "DOCKER_CERT_PATH"

// An option is one row of the table.
type option struct {
	flag cli.Flag
	read reader // checks and stores the value; nil if other code reads the flag

	env     string // an environment variable that supplies the value, and takes precedence over the configuration file
	choice  string // options with the same choice are alternatives: giving one overrides all of them in the configuration file
	ignored string // why the option has no effect; scripts still pass it
	path    bool   // the value names a file, which --resume must find from any directory
	once    bool   // --resume does not repeat the option, nor any that has a choice
}

// An optionGroup holds the options under one heading of the help.
type optionGroup struct {
	heading string
	options []option
	off     string                   // a switch that makes launch skip the group
	finish  func(*cli.Context) error // runs after the rows, for rules that involve several options
}

// optionGroups returns the table, with rows that write to o. A group may use the results of the groups before it.
func optionGroups(o *launch.Options) []optionGroup {
	cfg := &o.Node
	return []optionGroup{
		peerOptions(cfg), trafficOptions(cfg), addressOptions(cfg), nameOptions(&cfg.Names), containerOptions(cfg), proxyOptions(cfg),
		pluginOptions(cfg), daemonOptions(o),
	}
}

// launchOptions returns all rows, for callers that need only their descriptions.
func launchOptions() []option {
	var rows []option
	for _, g := range optionGroups(new(launch.Options)) {
		for _, row := range g.options {
			under(g.heading, row.flag)
			rows = append(rows, row)
		}
	}
	return rows
}

func launchFlags() []cli.Flag {
	var flags []cli.Flag
	for _, row := range launchOptions() {
		flags = append(flags, row.flag)
	}
	return flags
}

func (row option) name() string { return row.flag.Names()[0] }

// readOptions reads the options of launch, and checks all that can be checked without starting anything.
func readOptions(c *cli.Context, d launch.Dirs) (launch.Options, error) {
	o := launch.Options{Node: config.Config{Rootless: os.Geteuid() != 0, Paths: config.Paths{State: d.State, Run: d.Run}}}
	for _, g := range optionGroups(&o) {
		if g.off != "" && c.Bool(g.off) {
			continue
		}
		for _, row := range g.options {
			if row.read == nil {
				continue
			}
			if err := row.read(c, row.name()); err != nil {
				return launch.Options{}, config.CausedBy(err, row.name())
			}
		}
		if g.finish != nil {
			if err := g.finish(c); err != nil {
				return launch.Options{}, err
			}
		}
	}
	return o, nil
}

func peerOptions(cfg *config.Config) optionGroup {
	open, _ := spelling.Switch(os.Getenv("WEAVE_OPEN")) // any other word leaves the network closed
	return optionGroup{heading: "Peers", options: []option{
		{
			flag: &cli.StringFlag{Name: "name", Usage: "`MAC` address that names this peer", DefaultText: "derived from its key"},
			read: parsed(&cfg.Name, parseName),
		},
		{
			flag: &cli.StringFlag{Name: "nickname", Usage: "display `name` of this peer", DefaultText: "the host name; USER@HOST at another port"},
			read: into(&cfg.Nickname),
		},
		{
			flag: &cli.StringSliceFlag{
				Name: "password", KeepSpace: true, Usage: "`password` of all peers", DefaultText: "$WEAVE_PASSWORD, the stored one or a new one",
			},
			env: "WEAVE_PASSWORD", choice: "secret",
			read: func(c *cli.Context, _ string) error { return setPasswords(c, cfg) },
		},
		{flag: &cli.StringFlag{Name: "password-file", Usage: "`file` with passwords, one per line; - is standard input"}, choice: "secret"},
		{
			flag: &cli.BoolFlag{Name: "open", Usage: "make no password, so that anyone can join", DefaultText: "off, or $WEAVE_OPEN", Value: open},
			env:  "WEAVE_OPEN", read: into(&cfg.Open),
		},
		{
			flag: &cli.StringFlag{Name: "join", Usage: "`invitation` that 'weave invite' printed", DefaultText: "$WEAVE_JOIN"},
			env:  "WEAVE_JOIN", choice: "secret",
			read: func(c *cli.Context, _ string) (err error) {
				cfg.Invitation, err = launchInvitation(c, cfg.Passwords)
				return err
			},
		},
		{flag: &cli.BoolFlag{Name: "force", Usage: "with --join: even if containers here conflict with the network"}, read: into(&cfg.ForceJoin), once: true},
		{flag: &cli.BoolFlag{Name: "ephemeral", Usage: "leave the network at shutdown, and be forgotten after vanishing"}},
		{
			flag: timeOption(cli.DurationFlag{Name: "ephemeral-timeout", Usage: "`time` after which the others forget this host", Value: config.DefaultEphemeral}),
			read: func(c *cli.Context, _ string) (err error) {
				cfg.Ephemeral, err = readEphemeral(c)
				return err
			},
		},
		{
			flag: &cli.IntFlag{
				Name: "port", Usage: "TCP and UDP `port`; UDP uses the next one, too", Value: config.DefaultPort, EnvVars: []string{"WEAVE_PORT"},
			},
			env: "WEAVE_PORT", read: checked(&cfg.Port, between(1, 65534), "1 to 65534 (the port after it is used too)"),
		},
		{
			flag: &cli.StringFlag{Name: "host", Usage: "listen on this `IP` address only", DefaultText: "all"},
			read: parsed(&cfg.Host, parseHost),
		},
		{
			flag: &cli.StringSliceFlag{Name: "advertise-address", Usage: "another `IP[:port]` at which others reach this host"},
			read: into(&cfg.Advertise),
		},
		{
			flag: &cli.StringSliceFlag{Name: "trusted-subnets", Usage: "`subnets`, separated by commas: data to peers there is not encrypted"},
			read: parsed(&cfg.TrustedSubnets, parseSubnets),
		},
		{flag: &cli.BoolFlag{Name: "no-discovery", Usage: "connect to the given peers only"}, read: into(&cfg.NoDiscovery)},
		{
			flag: &cli.IntFlag{Name: "conn-limit", Usage: "maximum `number` of connections; 0 is no limit", Value: config.DefaultConnLimit},
			read: checked(&cfg.ConnLimit, between(0, math.MaxInt), "0 (no limit) or more"),
		},
		{flag: &cli.BoolFlag{Name: "resume", Usage: "keep the options and peers of the last run"}, read: into(&cfg.Resume), choice: "peers"},
		{flag: &cli.StringSliceFlag{Name: peerFlag, Hidden: true}, read: into(&cfg.Peers), choice: "peers"},
	}, finish: func(c *cli.Context) (err error) {
		if cfg.PortFound = !c.IsSet("port"); cfg.PortFound {
			dirs := launch.Dirs{State: cfg.Paths.State}
			port, usual := launch.ChoosePort(c.Context, dirs, cfg.Host)
			cfg.Port = port
			if port != usual && cfg.Resume && dirs.Launched() {
				cfg.LostPort = usual
			}
		}
		lasting := cmp.Or(cfg.LostPort, cfg.Port)
		if cfg.PortFound && lasting != config.DefaultPort && os.Getenv("WEAVE_STATE_DIR") != "" {
			cfg.Project = filepath.Base(cfg.Paths.State)
		}
		if cfg.Advertise, err = parseAdvertised(cfg.Advertise, lasting); err != nil {
			return config.CausedBy(err, "advertise-address")
		}
		if cfg.Nickname == "" {
			if cfg.Nickname, err = launch.DefaultNickname(lasting); err != nil {
				return err
			}
		}
		cfg.Peers = slices.Concat(c.Args().Slice(), cfg.Peers)
		return checkPeers(cfg.Peers, cfg.Resume)
	}}
}

func trafficOptions(cfg *config.Config) optionGroup {
	return optionGroup{heading: "Traffic between hosts", options: []option{
		{
			flag: &cli.StringFlag{Name: "cipher", Usage: "`cipher` of traffic: aes-gcm, aes-gcm-std, chacha20 or auto", Value: config.CipherAuto},
			read: into(&cfg.Cipher, config.CheckCipher),
		},
		{
			flag: &cli.StringFlag{
				Name: "mtu", Usage: "MTU of containers in `bytes`, or auto", DefaultText: strconv.Itoa(config.DefaultMTU) + " or $WEAVE_MTU",
				Value: os.Getenv("WEAVE_MTU"),
			},
			env: "WEAVE_MTU",
			read: func(c *cli.Context, name string) (err error) {
				cfg.MTU, cfg.AutoMTU, err = parseMTU(c.String(name))
				return err
			},
		},
		{
			flag: &cli.BoolFlag{
				Name: "no-fastdp", Usage: "do not use the kernel path", DefaultText: "off, or $WEAVE_NO_FASTDP",
				Value: os.Getenv("WEAVE_NO_FASTDP") != "",
			},
			env: "WEAVE_NO_FASTDP", read: into(&cfg.NoFast),
		},
		{
			flag: &cli.BoolFlag{Name: "no-flow-cache", Usage: "pass every frame through the bridge and its rules"},
			read: into(&cfg.NoFlowCache),
		},
		{
			flag: &cli.StringFlag{Name: "fastdp-encryption", Usage: "`method` on the kernel path: ipsec, wireguard or auto", Value: config.EncryptAuto},
			read: into(&cfg.FastEncryption, config.CheckEncryption),
		},
		{
			flag: &cli.BoolFlag{Name: "esp-offload", Usage: "load kernel modules that speed up IPsec, but hide ESP from this host's firewall"},
			read: into(&cfg.ESPOffload),
		},
		{
			flag: &cli.BoolFlag{Name: "no-esp-offload", Usage: "override --esp-offload"},
			read: into(&cfg.NoESPOffload),
		},
		{
			flag: &cli.StringFlag{Name: "tap", Usage: "`type` of TAP device: kernel, water (no offloads) or auto", Value: "auto"},
			read: checked(&cfg.Tap, oneOf("auto", "kernel", "water"), "auto, kernel or water"),
		},
		{
			flag: &cli.IntFlag{Name: "queues", Usage: "`number` of worker threads per direction", DefaultText: "half the CPUs, at most 4"},
			read: checked(&cfg.Queues, between(0, config.MaxQueues), fmt.Sprintf("1 to %d, or 0 to choose", config.MaxQueues)),
		},
	}}
}

// addressOptions are checked together, because each depends on the range.
func addressOptions(cfg *config.Config) optionGroup {
	var f config.AddressFlags
	return optionGroup{heading: "Addresses", options: []option{
		{
			flag: &cli.StringFlag{
				Name: "ipalloc-range", Aliases: []string{"iprange"}, Usage: "`subnet` to allocate from; \"\" is none", Value: config.DefaultRange,
			},
			read: into(&f.Range),
		},
		{
			flag: &cli.StringFlag{Name: "ipalloc-default-subnet", Usage: "`subnet` that net:default stands for", DefaultText: "the range"},
			read: into(&f.DefaultSubnet),
		},
		{
			flag: &cli.StringFlag{Name: "ipalloc-init", Usage: "`mode` in which peers first divide the range", DefaultText: "consensus"},
			read: into(&f.Init),
		},
		{
			flag: &cli.StringFlag{Name: "ipalloc-range-v6", Usage: "`subnet` of IPv6 addresses, a /64", DefaultText: "derived from the range"},
			read: into(&f.RangeV6),
		},
		{flag: &cli.BoolFlag{Name: "ipv6", Usage: "allocate no IPv6 addresses", Value: true}, read: negated(&f.NoIPv6)},
		{
			flag: timeOption(cli.DurationFlag{Name: "reclaim-after", Usage: "take over the addresses of peers gone for this `time`", DefaultText: "never"}),
			read: into(&f.ReclaimAfter),
		},
	}, finish: func(c *cli.Context) (err error) {
		cfg.Addresses, err = config.ParseAddressFlags(f)
		cfg.Addresses.Unchosen = !c.IsSet("ipalloc-range")
		if err == nil && cfg.Ephemeral > 0 {
			return cfg.Addresses.MakeEphemeral(f)
		}
		return err
	}}
}

func nameOptions(cfg *config.NameConfig) optionGroup {
	return optionGroup{heading: "Names", off: "no-dns", options: []option{
		{flag: &cli.BoolFlag{Name: "no-dns", Usage: "serve no names"}},
		{
			flag: &cli.StringFlag{Name: "dns-domain", Usage: "`domain` of the network's names", Value: config.DefaultDomain},
			read: parsed(&cfg.Domain, config.ParseDomain),
		},
		{
			flag: &cli.IntFlag{Name: "dns-ttl", Usage: "`seconds` that clients may cache an answer", Value: config.DefaultTTL},
			read: parsed(&cfg.TTL, parseTTL),
		},
		{
			flag: &cli.StringFlag{Name: "dns-listen-address", Usage: "`IP:port` of the name server", DefaultText: "an address of the bridge"},
			read: parsed(&cfg.Listen, parseDNSListen),
		},
		{
			flag: &cli.StringSliceFlag{Name: "dns-upstream", Usage: "`IP[:port]` of a server for all other names", DefaultText: "from resolv.conf"},
			read: parsed(&cfg.Upstreams, parseUpstreams),
		},
		{
			flag: timeOption(cli.DurationFlag{Name: "dns-fallback-timeout", Usage: "`time` that each of these servers may take", Value: config.DefaultFallback}),
			read: into(&cfg.Fallback, checkFallback),
		},
		{
			flag: &cli.StringFlag{Name: "resolv-conf", Usage: "`file` that names the host's servers", Value: config.DefaultResolv},
			path: true, read: parsed(&cfg.ResolvConf, resolvConfPath),
		},
	}}
}

// resolvConfPath returns the absolute path for --resolv-conf. The file may appear later, but it must not be of the wrong kind.
func resolvConfPath(path string) (string, error) {
	if path == "" || path == config.DefaultResolv {
		return config.DefaultResolv, nil
	}
	_, err := textfile.Read(path, resolvconf.MaxSize)
	if _, unreadable := errors.AsType[*fs.PathError](err); err != nil && !unreadable {
		return "", fmt.Errorf("--resolv-conf: %w", err)
	}
	return absolute(path), nil
}

func containerOptions(cfg *config.Config) optionGroup {
	rows := []option{
		{flag: &cli.StringFlag{Name: "runtime", Usage: "container `engines`: " + strings.Join(config.EngineChoices(), ", ") + ", none or auto", Value: "auto"}},
	}
	for _, e := range config.Engines {
		endpoint := &cli.StringFlag{Name: e.Name + "-api", Usage: "`endpoint` of " + e.Title + "'s API", DefaultText: e.Title + "'s default"}
		if e.Name == config.EngineDocker {
			endpoint.Value, endpoint.DefaultText = dockerEndpoint(), ""
		}
		rows = append(rows, option{flag: endpoint})
	}
	return optionGroup{heading: "Containers", options: append(rows, []option{
		{flag: &cli.BoolFlag{Name: "allow-spoof", Usage: "let containers send from addresses that are not theirs"}, read: into(&cfg.AllowSpoof)},
		{
			flag: &cli.BoolFlag{Name: "allow-unenforced-policy", Usage: "run unprotected if the kernel refuses a policy"},
			read: into(&cfg.AllowUnenforcedPolicy),
		},
		{flag: &cli.BoolFlag{Name: "allow-capture", Usage: "let other hosts capture the packets of containers here"}, read: into(&cfg.AllowCapture)},
		{
			flag: &cli.StringSliceFlag{Name: "discovery", Usage: "show all hosts' containers in these `networks` at a read-only Docker socket"},
			read: parsed(&cfg.Discovery, parseDiscovery),
		},
		{flag: &cli.StringFlag{Name: "network-policies", Usage: "enforce the network policies of the cluster in this `kubeconfig`"}, path: true},
		{flag: &cli.StringFlag{Name: "kubernetes-node", Usage: "`name` of this host in that cluster", DefaultText: "the host name"}},
		{flag: &cli.BoolFlag{Name: "egress", Usage: "without root: give containers a default route through this host"}, read: into(&cfg.Egress)},
		{
			flag: &cli.StringSliceFlag{Name: "route-from", Usage: "let these `addresses` or subnets route into the network through this host"},
			read: parsed(&cfg.RouteFrom, parseSources),
		},
	}...), finish: func(c *cli.Context) (err error) {
		endpoints := map[string]string{}
		for _, e := range config.Engines {
			endpoints[e.Name] = c.String(e.Name + "-api")
		}
		if cfg.Engines, err = config.ParseEngineFlags(c.String("runtime"), endpoints); err != nil {
			return err
		}
		cfg.Pods, err = readPodConfig(c.String("network-policies"), c.String("kubernetes-node"))
		return err
	}}
}

func proxyOptions(cfg *config.Config) optionGroup {
	certs := envOr(certEnv, filepath.Join(os.Getenv("HOME"), ".docker"))
	proxy, tls, engines := &cfg.Proxy, &cfg.Proxy.Endpoints.TLS, &cfg.Engines
	return optionGroup{heading: "Docker API proxy", options: []option{
		{flag: &cli.BoolFlag{Name: "proxy", Usage: "do not run the proxy", Value: true}},
		{
			flag: &cli.StringSliceFlag{Name: "H", Usage: "`endpoint` to listen on", DefaultText: "weave.sock in the run directory"},
			read: parsed(&proxy.Endpoints.List, withoutEmpty),
		},
		{
			flag: &cli.StringFlag{Name: "hostname-from-label", Usage: "take host names from this `label`", DefaultText: "the container's name"},
			read: into(&engines.Naming.FromLabel),
		},
		{
			flag: &cli.StringFlag{Name: "hostname-match", Usage: "`regexp` of what to replace in a host name", Value: "(.*)"},
			read: parsed(&engines.Naming.Match, parseHostnameMatch),
		},
		{
			flag: &cli.StringFlag{Name: "hostname-replacement", Usage: "`text` to put in its place", Value: "$1"},
			read: into(&engines.Naming.Replacement),
		},
		{
			flag: &cli.StringFlag{Name: "tlscacert", Usage: "`file` with the CA's certificate", Value: filepath.Join(certs, "ca.pem")},
			env:  certEnv, path: true, read: into(&tls.CA),
		},
		{
			flag: &cli.StringFlag{Name: "tlscert", Usage: "`file` with the proxy's certificate", Value: filepath.Join(certs, "cert.pem")},
			env:  certEnv, path: true, read: into(&tls.Cert),
		},
		{
			flag: &cli.StringFlag{Name: "tlskey", Usage: "`file` with its key", Value: filepath.Join(certs, "key.pem")},
			env:  certEnv, path: true, read: into(&tls.Key),
		},
		{flag: &cli.BoolFlag{Name: "without-dns", Usage: "register no names and do not change DNS settings"}, read: into(&engines.WithoutDNS)},
		{flag: &cli.BoolFlag{Name: "no-multicast-route", Usage: "give containers no route for multicast"}, read: into(&engines.NoMulticastRoute)},
		{flag: &cli.BoolFlag{Name: "no-rewrite-hosts", Usage: "do not change /etc/hosts"}, read: into(&engines.NoRewriteHosts)},
		{flag: &cli.BoolFlag{Name: "no-default-ipalloc", Usage: "attach only containers that ask for it"}, read: into(&proxy.NoDefaultAllocation)},
		{
			flag: &cli.BoolFlag{Name: "rewrite-inspect", Usage: "show the address in the network in 'docker inspect'"},
			read: into(&proxy.RewriteInspect),
		},
		{flag: &cli.BoolFlag{Name: "tls", Usage: "use TLS on TCP endpoints"}, read: into(&tls.On)},
		{flag: &cli.BoolFlag{Name: "tlsverify", Usage: "use TLS and require client certificates"}, read: into(&tls.Verify)},
	}, finish: func(c *cli.Context) error {
		return proxy.ResolveEndpoints(c.Bool("proxy"), cfg.Paths.Run, engines.Docker)
	}}
}

func pluginOptions(cfg *config.Config) optionGroup {
	const socketPath = "an absolute path that ends in .sock, or nothing"
	var socket, meshSocket string
	return optionGroup{heading: "Docker networks", options: []option{
		{flag: &cli.BoolFlag{Name: "plugin", Usage: "do not run the network driver for Docker", Value: true}},
		{
			flag: &cli.StringFlag{Name: "plugin-socket", Usage: "`socket` of the driver weave", Value: config.DefaultPluginSocket},
			read: checked(&socket, isPluginSocket, socketPath),
		},
		{
			flag: &cli.StringFlag{Name: "plugin-mesh-socket", Usage: "`socket` of the driver weavemesh", Value: config.DefaultPluginMeshSocket},
			read: checked(&meshSocket, isPluginSocket, socketPath),
		},
		{
			flag: &cli.BoolFlag{Name: "compose", Usage: "make networks of compose files the same on all hosts, through the proxy"},
			read: into(&cfg.Plugin.Compose),
		},
	}, finish: func(c *cli.Context) error {
		if c.Bool("plugin") && cfg.Engines.Docker != "" && !cfg.Rootless {
			cfg.Plugin.AddSockets(meshSocket, socket)
		}
		switch {
		case cfg.Plugin.Compose && len(cfg.Plugin.Sockets) == 0:
			return config.CausedBy(errors.New("--compose needs Docker's networks, which weave serves when it runs as root, with Docker and without --plugin=false"), "compose", "plugin", "runtime")
		case cfg.Plugin.Compose && !c.Bool("proxy"):
			return config.CausedBy(errors.New("--compose needs the proxy, which sees the networks that compose makes: leave out --proxy=false"), "compose", "proxy")
		}
		return nil
	}}
}

func daemonOptions(o *launch.Options) optionGroup {
	const serviceGone = "the service it was for no longer exists"
	return optionGroup{heading: "The daemon", options: []option{
		{flag: &cli.StringFlag{Name: configFlag, Usage: "`file` with one option per line; the command line overrides it"}, once: true},
		{flag: &cli.BoolFlag{Name: "foreground", Usage: "stay in the foreground, and log to standard error"}, once: true},
		{flag: &cli.BoolFlag{Name: "no-restart", Usage: "do not restart weave after a crash or a reboot"}, read: into(&o.NoRestart)},
		{
			flag: &cli.StringFlag{Name: "log-level", Usage: "lowest `level` to log: debug, info, warning or error", Value: "info"},
			read: into(&o.Level, launch.CheckLevel),
		},
		{
			flag: &cli.StringFlag{
				Name: "http-addr", Usage: "page, status and report at `IP:port`", DefaultText: launch.DefaultHTTP + " or $WEAVE_HTTP_ADDR",
				Value: envOr("WEAVE_HTTP_ADDR", launch.DefaultHTTP),
			},
			env: "WEAVE_HTTP_ADDR", read: listenAddr(&o.Node.Listeners.HTTP),
		},
		{
			flag: &cli.StringFlag{
				Name: "status-addr", Usage: "status and metrics at `IP:port`", DefaultText: launch.DefaultStatus + " or $WEAVE_STATUS_ADDR",
				Value: envOr("WEAVE_STATUS_ADDR", launch.DefaultStatus),
			},
			env: "WEAVE_STATUS_ADDR", read: listenAddr(&o.Node.Listeners.Status),
		},
		{
			flag: &cli.BoolFlag{Name: "public-status", Usage: "let every user and machine that reaches these two read all they serve"},
			read: into(&o.Node.Listeners.Public),
		},
		{flag: &cli.StringFlag{Name: "token", Hidden: true}, ignored: serviceGone},
		{flag: &cli.StringFlag{Name: "peer-discovery-url", Hidden: true}, ignored: serviceGone},
		{flag: &cli.BoolFlag{Name: "no-detect-tls", Hidden: true}, ignored: "weave never reads the flags of dockerd"},
	}, finish: func(c *cli.Context) error {
		chooseListeners(c, &o.Node)
		return nil
	}}
}
