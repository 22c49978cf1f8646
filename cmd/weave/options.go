package main

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
)

const resolveTimeout = 2 * time.Second

// Where status is served to everybody on the machine.
const (
	defaultHTTP   = "127.0.0.1:6784"
	defaultStatus = "127.0.0.1:6782"
)

// deadFlags configured services that no longer exist. Scripts still pass them.
var deadFlags = []string{"token", "peer-discovery-url"}

func launchFlags() []cli.Flag {
	flags := slices.Concat(
		under("Peers", peerFlags()...), under("Traffic between hosts", trafficFlags()...), under("Addresses", addressFlags()...),
		under("Names", dnsFlags()...), under("Containers", engineFlags()...), under("Docker API proxy", proxyFlags()...),
		under("Docker networks", pluginFlags()...),
		under("The daemon", daemonFlags()...),
	)
	for _, name := range deadFlags {
		flags = append(flags, &cli.StringFlag{Name: name, Hidden: true})
	}
	return append(flags, &cli.StringSliceFlag{Name: peerFlag, Hidden: true})
}

// peerFlags are about who connects to whom.
func peerFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "name", Usage: "`MAC` address that names this peer", DefaultText: "derived from its key"},
		&cli.StringFlag{Name: "nickname", Usage: "`name` shown beside it", DefaultText: "the host name, and the user's at another port"},
		&cli.StringSliceFlag{Name: "password", KeepSpace: true, Usage: "`password` of all peers; ends the clear kernel path", DefaultText: "$WEAVE_PASSWORD"},
		&cli.StringFlag{Name: "password-file", Usage: "`file` with passwords, one per line; - is standard input"},
		&cli.StringFlag{Name: "join", Usage: "`invitation` that 'weave invite' printed", DefaultText: "$WEAVE_JOIN"},
		&cli.IntFlag{Name: "port", Usage: "TCP and UDP `port`; UDP uses the next one, too", Value: config.DefaultPort, EnvVars: []string{"WEAVE_PORT"}},
		&cli.StringFlag{Name: "host", Usage: "listen on this `IP` address only", DefaultText: "all"},
		&cli.StringSliceFlag{Name: "advertise-address", Usage: "another `IP[:port]` at which others reach this host"},
		&cli.StringSliceFlag{Name: "trusted-subnets", Usage: "`subnets`, separated by commas: data to peers there is not encrypted"},
		&cli.BoolFlag{Name: "no-discovery", Usage: "connect to the given peers only"},
		&cli.IntFlag{Name: "conn-limit", Usage: "maximum `number` of connections; 0 is no limit", Value: config.DefaultConnLimit},
		&cli.BoolFlag{Name: "resume", Usage: "connect to the peers of the last run"},
	}
}

// trafficFlags are about how frames get to other hosts.
func trafficFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{
			Name: "cipher", Usage: "`cipher` of traffic: aes-gcm, aes-gcm-std, chacha20 or auto", Value: config.CipherAuto,
		},
		&cli.StringFlag{
			Name: "mtu", Usage: "MTU of containers in `bytes`, or auto", DefaultText: strconv.Itoa(config.DefaultMTU) + " or $WEAVE_MTU",
			Value: os.Getenv("WEAVE_MTU"),
		},
		&cli.BoolFlag{
			Name: "no-fastdp", Usage: "do not use the kernel path", DefaultText: "off, or $WEAVE_NO_FASTDP",
			Value: os.Getenv("WEAVE_NO_FASTDP") != "",
		},
		&cli.StringFlag{Name: "fastdp-encryption", Usage: "`method` on the kernel path: ipsec, wireguard or auto", Value: config.EncryptAuto},
		&cli.StringFlag{Name: "tap", Usage: "`type` of TAP device: kernel, water (no offloads) or auto", Value: "auto"},
		&cli.IntFlag{Name: "queues", Usage: "`number` of worker threads per direction", DefaultText: "half the CPUs, at most 4"},
	}
}

// daemonFlags are about the process itself.
func daemonFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: configFlag, Usage: "`file` with options, one a line, for what is not given here"},
		&cli.BoolFlag{Name: "foreground", Usage: "stay in the foreground, and log to standard error"},
		&cli.BoolFlag{Name: "no-restart", Usage: "do not restart a daemon that died"},
		&cli.StringFlag{Name: "log-level", Usage: "least `level` to log: debug, info, warning or error", Value: "info"},
		&cli.StringFlag{
			Name: "http-addr", Usage: "status and report at `IP:port`", DefaultText: defaultHTTP + " or $WEAVE_HTTP_ADDR",
			Value: envOr("WEAVE_HTTP_ADDR", defaultHTTP),
		},
		&cli.StringFlag{
			Name: "status-addr", Usage: "status and metrics at `IP:port`", DefaultText: defaultStatus + " or $WEAVE_STATUS_ADDR",
			Value: envOr("WEAVE_STATUS_ADDR", defaultStatus),
		},
	}
}

// options are what launch was asked for, checked.
type options struct {
	node      config.Config // without Log and Instance
	level     string
	noRestart bool
	anyPort   bool // nobody chose the port
}

// readOptions checks everything about an invocation of launch that can be checked without starting anything.
func readOptions(c *cli.Context, d dirs) (options, error) {
	cfg := config.Config{
		Nickname:    c.String("nickname"),
		Peers:       slices.Concat(c.Args().Slice(), c.StringSlice(peerFlag)),
		Resume:      c.Bool("resume"),
		NoDiscovery: c.Bool("no-discovery"),
		ConnLimit:   c.Int("conn-limit"),
		NoFast:      c.Bool("no-fastdp"),
		Tap:         c.String("tap"), FastEncryption: c.String("fastdp-encryption"), Cipher: c.String("cipher"),
		Queues:   c.Int("queues"),
		Rootless: os.Geteuid() != 0,
		Egress:   c.Bool("egress"), AllowSpoof: c.Bool("allow-spoof"),
		Paths:     config.Paths{State: d.state, Run: d.run},
		Listeners: config.Listeners{HTTP: c.String("http-addr"), Status: c.String("status-addr")},
	}
	var err error
	if cfg.MTU, cfg.AutoMTU, err = parseMTU(c.String("mtu")); err != nil {
		return options{}, err
	}
	if cfg.Name, err = parseName(c.String("name")); err != nil {
		return options{}, err
	}
	if cfg.Passwords, err = launchPasswords(c); err != nil {
		return options{}, err
	}
	if cfg.Invitation, err = launchInvitation(c, cfg.Passwords); err != nil {
		return options{}, err
	}
	if err := readPlaces(c, &cfg); err != nil {
		return options{}, err
	}
	chooseListeners(c, &cfg)
	if cfg.Nickname == "" {
		if cfg.Nickname, err = defaultNickname(cfg.Port); err != nil {
			return options{}, err
		}
	}
	if cfg.Addresses, err = config.ParseAddressFlags(readAddressFlags(c)); err != nil {
		return options{}, err
	}
	if cfg.Names, err = config.ParseNameFlags(readNameFlags(c)); err != nil {
		return options{}, err
	}
	if cfg.Engines, err = config.ParseEngineFlags(readEngineFlags(c)); err != nil {
		return options{}, err
	}
	if cfg.Proxy, err = config.ParseProxyFlags(readProxyFlags(c), d.run, &cfg.Engines); err != nil {
		return options{}, err
	}
	if cfg.Plugin, err = config.ParsePluginFlags(readPluginFlags(c), cfg.Engines, cfg.Rootless); err != nil {
		return options{}, err
	}
	if err := readPodFlags(c, &cfg); err != nil {
		return options{}, err
	}
	cfg.PortFound = !c.IsSet("port")
	opts := options{
		node: cfg, level: c.String("log-level"), noRestart: c.Bool("no-restart"), anyPort: !c.IsSet("port"),
	}
	return opts, opts.check()
}

// readPlaces reads the flags that are about addresses of the underlay.
func readPlaces(c *cli.Context, cfg *config.Config) (err error) {
	if host := c.String("host"); host != "" {
		if cfg.Host, err = netip.ParseAddr(host); err != nil {
			return fmt.Errorf("invalid --host %q, should be an IP address of this host", host)
		}
	}
	cfg.Port = choosePort(c, dirs{state: cfg.Paths.State}, cfg.Host)
	if cfg.TrustedSubnets, err = parseSubnets(c.StringSlice("trusted-subnets")); err != nil {
		return err
	}
	cfg.Advertise, err = parseAdvertised(c.StringSlice("advertise-address"), cfg.Port)
	return err
}

func (o options) check() error {
	cfg := o.node
	if cfg.Port < 1 || cfg.Port > 65534 {
		return fmt.Errorf("invalid --port %d, should be 1 to 65534 (the port after it is used too)", cfg.Port)
	}
	if !slices.Contains([]string{"auto", "kernel", "water"}, cfg.Tap) {
		return fmt.Errorf("invalid --tap %q, should be auto, kernel or water", cfg.Tap)
	}
	if err := config.CheckEncryption(cfg.FastEncryption); err != nil {
		return err
	}
	if err := config.CheckCipher(cfg.Cipher); err != nil {
		return err
	}
	if cfg.Queues < 0 || cfg.Queues > config.MaxQueues {
		return fmt.Errorf("invalid --queues %d, should be 1 to %d, or 0 to choose", cfg.Queues, config.MaxQueues)
	}
	if cfg.ConnLimit < 0 {
		return fmt.Errorf("invalid --conn-limit %d, should be 0 (no limit) or more", cfg.ConnLimit)
	}
	if _, err := parseLevel(o.level); err != nil {
		return err
	}
	for flag, addr := range map[string]string{"http-addr": cfg.Listeners.HTTP, "status-addr": cfg.Listeners.Status} {
		if err := checkListenAddr(addr); err != nil {
			return fmt.Errorf("invalid --%s %q, should be HOST:PORT or an absolute path: %w", flag, addr, err)
		}
	}
	if cfg.Resume && len(cfg.Peers) > 0 {
		return &exitError{codeFailed, "You must not specify an initial peer list in conjunction with --resume"}
	}
	for _, peer := range cfg.Peers {
		if _, _, err := api.ParseTarget(peer); err != nil {
			return err
		}
	}
	return nil
}

// parseMTU reads a number of bytes, or auto; nothing and 0 leave it to the daemon.
func parseMTU(text string) (mtu int, auto bool, err error) {
	switch text {
	case "", "0":
		return 0, false, nil
	case "auto":
		return 0, true, nil
	}
	if mtu, err = strconv.Atoi(text); err != nil || mtu < config.MinMTU || mtu > config.MaxMTU {
		return 0, false, fmt.Errorf("invalid --mtu %s, should be %d to %d, 0 for %d, or auto", text, config.MinMTU, config.MaxMTU, config.DefaultMTU)
	}
	return mtu, false, nil
}

// parseSubnets reads subnets, given several times or with commas between them.
func parseSubnets(texts []string) ([]netip.Prefix, error) {
	var out []netip.Prefix
	for _, text := range commaList(texts) {
		p, err := netip.ParsePrefix(text)
		if err != nil {
			return nil, fmt.Errorf("invalid --trusted-subnets %q, should be subnets such as 10.0.0.0/8 with commas between", text)
		}
		out = append(out, p.Masked())
	}
	return out, nil
}

// parseAdvertised reads addresses with or without a port, and completes them.
func parseAdvertised(texts []string, port int) ([]string, error) {
	var out []string
	for _, text := range commaList(texts) {
		ap, err := netip.ParseAddrPort(text)
		if err != nil {
			var a netip.Addr
			a, err = netip.ParseAddr(strings.Trim(text, "[]"))
			ap = netip.AddrPortFrom(a, uint16(port))
		}
		if err != nil || ap.Port() == 0 || ap.Addr().IsUnspecified() || ap.Addr().IsMulticast() {
			return nil, fmt.Errorf("invalid --advertise-address %q, should be ip or ip:port, as others reach this host", text)
		}
		out = append(out, ap.String())
	}
	return out, nil
}

// commaList splits texts at commas, with or without blanks around them.
func commaList(texts []string) []string {
	return strings.FieldsFunc(strings.Join(texts, ","), func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

func checkListenAddr(addr string) error {
	if addr == "" || strings.HasPrefix(addr, "/") {
		return nil
	}
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	_, err = strconv.ParseUint(port, 10, 16)
	return err
}

// unresolved says which peers' names have no address. That may be a mistake, or the host starts and has no name server
// yet: nobody waits long to find out, as the daemon looks names up again for each attempt.
func unresolved(ctx context.Context, peers []string) []error {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	errs := make([]error, len(peers))
	var lookups sync.WaitGroup
	for i, peer := range peers {
		lookups.Go(func() { errs[i] = api.CheckTarget(ctx, nil, peer) })
	}
	lookups.Wait()
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

// parseName reads a peer name: six bytes in hex, of which one run of zeroes may be written "::". It returns the long
// form, and "" for "".
func parseName(text string) (string, error) {
	if text == "" {
		return "", nil
	}
	invalid := fmt.Errorf("invalid --name %q, should look like 8a:3e:3e:3e:3e:3e", text)
	head, tail, short := strings.Cut(text, "::")
	groups := splitGroups(head)
	if short {
		last := splitGroups(tail)
		gap := 6 - len(groups) - len(last)
		if gap < 1 {
			return "", invalid
		}
		groups = append(append(groups, make([]string, gap)...), last...)
		for i := range gap {
			groups[len(groups)-len(last)-gap+i] = "0"
		}
	}
	if len(groups) != 6 {
		return "", invalid
	}
	mac := make(net.HardwareAddr, 6)
	for i, group := range groups {
		n, err := strconv.ParseUint(group, 16, 8)
		if err != nil || len(group) > 2 {
			return "", invalid
		}
		mac[i] = byte(n)
	}
	if mac[0]&1 != 0 || mac.String() == "00:00:00:00:00:00" {
		return "", fmt.Errorf("invalid --name %q: it becomes a hardware address, so it must not be a multicast one or zero", text)
	}
	return mac.String(), nil
}

func splitGroups(text string) []string {
	if text == "" {
		return nil
	}
	return strings.Split(text, ":")
}

func parseLevel(text string) (slog.Level, error) {
	switch text {
	case "debug":
		return slog.LevelDebug, nil
	case "info":
		return slog.LevelInfo, nil
	case "warning":
		return slog.LevelWarn, nil
	case "error":
		return slog.LevelError, nil
	}
	return 0, fmt.Errorf("invalid --log-level %q, should be debug, info, warning or error", text)
}

func envOr(name, fallback string) string {
	if value := os.Getenv(name); value != "" {
		return value
	}
	return fallback
}
