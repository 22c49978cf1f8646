package cli

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/runtime/kubernetes/client"
	"weave.example/weave/runtime/networks"
)

// A reader checks the value of the named flag and stores it.
type reader func(c *cli.Context, name string) error

// flagValue returns the value of a flag. It panics if T is not the flag's type.
func flagValue[T any](c *cli.Context, name string) T {
	if list, ok := c.Value(name).(cli.StringSlice); ok {
		return any(list.Value()).(T)
	}
	return c.Value(name).(T)
}

// into stores the value as it is, if it passes the checks.
func into[T any](field *T, checks ...func(T) error) reader {
	return func(c *cli.Context, name string) error {
		*field = flagValue[T](c, name)
		for _, check := range checks {
			if err := check(*field); err != nil {
				return err
			}
		}
		return nil
	}
}

// checked stores a valid value. For any other it returns an error that says what the value should be.
func checked[T int | string](field *T, valid func(T) bool, should string) reader {
	return func(c *cli.Context, name string) error {
		if *field = flagValue[T](c, name); !valid(*field) {
			return fmt.Errorf("invalid --%s %#v, should be %s", name, *field, should)
		}
		return nil
	}
}

// parsed stores the result of parse.
func parsed[T, V any](field *V, parse func(T) (V, error)) reader {
	return func(c *cli.Context, name string) (err error) {
		*field, err = parse(flagValue[T](c, name))
		return err
	}
}

// negated stores the opposite of a switch.
func negated(field *bool) reader {
	return parsed(field, func(on bool) (bool, error) { return !on, nil })
}

// listenAddr stores the address of a listener: HOST:PORT, the absolute path of a unix socket, or "" for none.
func listenAddr(field *string) reader {
	return func(c *cli.Context, name string) error {
		if *field = c.String(name); *field == "" || strings.HasPrefix(*field, "/") {
			return nil
		}
		_, port, err := net.SplitHostPort(*field)
		if err == nil {
			_, err = strconv.ParseUint(port, 10, 16)
		}
		if err != nil {
			return fmt.Errorf("invalid --%s %q, should be HOST:PORT or an absolute path: %w", name, *field, err)
		}
		return nil
	}
}

func between(low, high int) func(int) bool {
	return func(n int) bool { return low <= n && n <= high }
}

func oneOf(values ...string) func(string) bool {
	return func(text string) bool { return slices.Contains(values, text) }
}

// checkPeers checks the peers that launch was given.
func checkPeers(peers []string, resume bool) error {
	if resume && len(peers) > 0 {
		return console.Exit(console.CodeFailed, "You must not specify an initial peer list in conjunction with --resume")
	}
	for _, peer := range peers {
		if _, _, err := api.ParseTarget(peer); err != nil {
			return &config.OptionError{Options: []string{peerFlag}, Value: peer, Err: err}
		}
	}
	return nil
}

// readEphemeral returns the timeout of an ephemeral host, or 0 for a lasting one. --ephemeral=false also overrides a saved timeout.
func readEphemeral(c *cli.Context) (time.Duration, error) {
	timeout := flagValue[time.Duration](c, "ephemeral-timeout")
	switch {
	case c.IsSet("ephemeral-timeout") && !c.IsSet("ephemeral"):
		return 0, errors.New("--ephemeral-timeout is for ephemeral hosts: add --ephemeral, or leave it out")
	case !c.Bool("ephemeral"):
		return 0, nil
	}
	return timeout, config.CheckEphemeral(timeout)
}

// parseHost parses --host. The zero Addr stands for all addresses.
func parseHost(text string) (netip.Addr, error) {
	host, err := netip.ParseAddr(text)
	if err != nil && text != "" {
		return host, fmt.Errorf("invalid --host %q, should be an IP address of this host", text)
	}
	return host, nil
}

// parseMTU parses a number of bytes, or "auto". For "" and "0" it returns 0, which selects the default.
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

// parseSubnets parses subnets from repeated flags, each of which may hold a comma-separated list.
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

// parseSources is like parseSubnets, but also takes single addresses. It refuses 10.0.0.3/24, which may mean either.
func parseSources(texts []string) (out []netip.Prefix, _ error) {
	for _, text := range commaList(texts) {
		p, err := netip.ParsePrefix(text)
		if a, bad := netip.ParseAddr(text); bad == nil {
			p, err = a.Prefix(a.BitLen())
		}
		if err != nil || p != p.Masked() || p.Addr().Is4In6() {
			return nil, fmt.Errorf("invalid --route-from %q, should be addresses such as 10.0.0.3 or subnets such as 10.0.0.0/24, with commas between", text)
		}
		out = append(out, p)
	}
	return out, nil
}

// parseDiscovery parses the names of networks. They need not exist yet.
func parseDiscovery(texts []string) (names []string, err error) {
	for _, name := range commaList(texts) {
		if name == "true" || name == "false" || !networks.IsName(name) {
			return nil, fmt.Errorf("invalid --discovery %q, should name networks with commas between, as in --discovery proxy; "+
				"--no-discovery is about peers", name)
		}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names, nil
}

// parseAdvertised parses addresses and adds port to those without one.
func parseAdvertised(texts []string, port int) ([]string, error) {
	var out []string
	for _, text := range commaList(texts) {
		ap, err := parseAddrPort(text, port)
		if err != nil || ap.Port() == 0 || ap.Addr().IsUnspecified() || ap.Addr().IsMulticast() {
			return nil, fmt.Errorf("invalid --advertise-address %q, should be ip or ip:port, as others reach this host", text)
		}
		out = append(out, ap.String())
	}
	return out, nil
}

// withoutEmpty returns the texts that are not empty. An empty one lets --resume drop a saved list.
func withoutEmpty(texts []string) ([]string, error) {
	return slices.DeleteFunc(slices.Clone(texts), func(text string) bool { return text == "" }), nil
}

// commaList splits texts at commas and white space.
func commaList(texts []string) []string {
	return strings.FieldsFunc(strings.Join(texts, ","), func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

// parseName parses a peer name: six bytes in hex, where "::" may stand for one run of zeroes. It returns the long form, or "" for "".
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
		groups = slices.Concat(groups, slices.Repeat([]string{"0"}, gap), last)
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

func envOr(name, fallback string) string { return cmp.Or(os.Getenv(name), fallback) }

// parseAddrPort parses an IP address with an optional port.
func parseAddrPort(text string, defaultPort int) (netip.AddrPort, error) {
	if a, err := netip.ParseAddr(strings.Trim(text, "[]")); err == nil {
		return netip.AddrPortFrom(a, uint16(defaultPort)), nil
	}
	return netip.ParseAddrPort(text)
}

func parseTTL(seconds int) (time.Duration, error) {
	if seconds < 0 || seconds > math.MaxInt32 {
		return 0, fmt.Errorf("invalid --dns-ttl %d, should be a number of seconds", seconds)
	}
	return time.Duration(seconds) * time.Second, nil
}

// parseDNSListen parses --dns-listen-address. The zero AddrPort stands for the default.
func parseDNSListen(text string) (netip.AddrPort, error) {
	at, err := parseAddrPort(text, config.PortDNS)
	if err != nil && text != "" {
		return at, fmt.Errorf("invalid --dns-listen-address %q, should be ip:port", text)
	}
	return at, nil
}

func parseUpstreams(texts []string) ([]netip.AddrPort, error) {
	var out []netip.AddrPort
	for _, text := range commaList(texts) {
		at, err := parseAddrPort(text, config.PortDNS)
		if err != nil {
			return nil, fmt.Errorf("invalid --dns-upstream %q, should be ip or ip:port", text)
		}
		out = append(out, at)
	}
	return out, nil
}

func checkFallback(timeout time.Duration) error {
	if timeout <= 0 {
		return errors.New("invalid --dns-fallback-timeout, should be more than 0")
	}
	return nil
}

func parseHostnameMatch(text string) (*regexp.Regexp, error) {
	match, err := regexp.Compile(text)
	if err != nil {
		return nil, fmt.Errorf("invalid --hostname-match: %w", err)
	}
	return match, nil
}

// isPluginSocket reports whether path is empty or can be a socket of a Docker plugin, which takes its name from the file.
func isPluginSocket(path string) bool {
	name, ok := strings.CutSuffix(filepath.Base(path), ".sock")
	return path == "" || filepath.IsAbs(path) && ok && name != ""
}

// readPodConfig returns the configuration of network policies. Without a kubeconfig they are off.
func readPodConfig(kubeconfig, node string) (pods config.PodConfig, err error) {
	if kubeconfig == "" {
		return pods, nil
	}
	if pods.API, err = client.Kubeconfig(kubeconfig); err != nil {
		return pods, config.CausedBy(fmt.Errorf("--network-policies: %w", err), "network-policies")
	}
	host, err := os.Hostname()
	if err != nil && node == "" {
		return pods, config.CausedBy(fmt.Errorf("--kubernetes-node: %w", err), "kubernetes-node")
	}
	pods.Node = cmp.Or(node, strings.ToLower(host)) // in lower case, as kubelets do
	return pods, nil
}
