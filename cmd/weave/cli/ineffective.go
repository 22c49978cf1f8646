package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/spelling"
)

// The functions here warn of options and variables that do not have the effect that they seem to have. They refuse nothing, because scripts
// and units that start a daemon have them.

// doubtfulFlags explains the flags in a line from normalize whose value is replaced by a later one, or is read as an octal number.
func doubtfulFlags(v *cli.Command, line []string) (why []string) {
	args := line[2:]
	if sub := v.Command(args[0]); sub != nil {
		v, args = sub, args[1:]
	}
	values := map[string]string{}
	for ; args[0] != "--"; args = args[1:] {
		name, value, complete := strings.Cut(strings.TrimLeft(args[0], "-"), "=")
		f := findFlag(v.Flags, name)
		if !takesValue(f) {
			continue
		}
		if !complete {
			args, value = args[1:], args[1]
		}
		_, repeats := f.(*cli.StringSliceFlag)
		if earlier, given := values[name]; given && earlier != value && !repeats {
			why = append(why, dashed(name)+" takes one value and is given several: only the last counts")
		}
		if values[name] = value; octal(f, value) != "" {
			why = append(why, octal(f, value))
		}
	}
	return slices.Compact(why)
}

// octal returns a warning if a leading zero changes the number that a flag gets, or "".
func octal(f cli.Flag, value string) string {
	_, number := f.(*cli.IntFlag)
	read, err := strconv.ParseInt(value, 0, 64)
	if meant, invalid := strconv.ParseInt(value, 10, 64); !number || err != nil || invalid != nil || read == meant {
		return ""
	}
	return fmt.Sprintf("%s %s is octal for %d: leave out the leading 0", dashed(f.Names()[0]), value, read)
}

// A condition is a state in which some options have no effect.
type condition struct {
	text    string   // such as "with --no-dns"
	options []string // that bring it about
}

// when returns a condition.
func when(text string, options ...string) condition { return condition{text, options} }

// chose reports whether the user has asked for something with an option. A switch that is off asks for nothing.
func (inv *invocation) chose(c *cli.Context, name string) bool {
	return inv.isGiven(c, name) && c.Value(name) != false
}

// warnIdle warns of those of the named options that are given, and have no effect under a condition.
func (inv *invocation) warnIdle(c *cli.Context, under condition, names ...string) {
	for _, name := range names {
		if inv.chose(c, name) {
			err := fmt.Errorf("%s has no effect %s", dashed(name), under.text)
			inv.Warn("%v", inv.file.locate(config.CausedBy(err, append([]string{name}, under.options...)...)))
		}
	}
}

// prepareLaunch completes the options of launch and kube from the last launch and the configuration file, and warns of those that have no
// effect.
func (inv *invocation) prepareLaunch(c *cli.Context) error {
	kube := c.Command.Name == "kube"
	if !kube {
		if err := inv.recallOptions(c); err != nil {
			return err
		}
	}
	for _, row := range launchOptions() {
		if value := os.Getenv(row.env); value != "" && value == c.String(row.name()) {
			inv.file.used = append(inv.file.used, setting{name: row.name(), value: value, variable: row.env})
		}
	}
	if err := inv.readConfigFile(c); err != nil {
		return err
	}
	if kube && c.IsSet("probe") { // the first process has warned
		return nil
	}
	for _, one := range inv.file.used {
		if why := octal(findFlag(c.Command.Flags, one.name), one.value); why != "" {
			inv.Warn("%s: %s", inv.file.place(one), why)
		}
		if one.hasVariable() {
			inv.Warn("%s: weave replaces no variables, so the $ is part of the value of %s. Write the value itself, or keep this one in single quotes",
				inv.file.place(one), one.name)
		}
	}
	for _, why := range ignoredVariables(os.Environ(), kube) {
		inv.Warn("%s", why)
	}
	inv.warnIdleOptions(c, kube)
	inv.warnResolvConf(c)
	return nil
}

// References to variables and commands, as a shell has them. A password may contain a dollar sign, so only a whole one counts.
var (
	variableInValue    = regexp.MustCompile(`\$[A-Za-z_{(]`)
	variableAsPassword = regexp.MustCompile(`^\$([A-Za-z_]\w*|\{.+\}|\(.+\))$`)
)

// hasVariable reports whether a line of a configuration file seems to expect the expansion of a shell.
func (one setting) hasVariable() bool {
	switch {
	case one.line == 0, one.literal, one.name == "hostname-match", one.name == "hostname-replacement":
		return false
	case one.name == "password":
		return variableAsPassword.MatchString(one.value)
	}
	return variableInValue.MatchString(one.value)
}

// warnResolvConf warns of a --resolv-conf that depends on the working directory, or that cannot be read. The daemon starts without the
// file, which may appear later.
func (inv *invocation) warnResolvConf(c *cli.Context) {
	const name = "resolv-conf"
	path := c.String(name)
	if !c.IsSet(name) || path == "" || c.Bool("no-dns") {
		return
	}
	warn := func(err error) { inv.Warn("%v", inv.file.locate(config.CausedBy(err, name))) }
	if !filepath.IsAbs(path) {
		warn(fmt.Errorf("--resolv-conf %s is a relative path, so weave reads %s; write an absolute one", path, absolute(path)))
	}
	if _, err := os.Stat(absolute(path)); err != nil {
		warn(fmt.Errorf("--resolv-conf names no servers until the file can be read: %w", err))
	}
}

// warnIdleOptions warns of options for parts of the daemon that are off.
func (inv *invocation) warnIdleOptions(c *cli.Context, kube bool) {
	on := func(name string) bool { return c.Bool(name) && (!kube || c.IsSet(name)) }
	if c.Bool("no-dns") || kube && !c.IsSet("no-dns") {
		inv.warnIdle(c, when("with --no-dns", "no-dns"), "dns-domain", "dns-ttl", "dns-listen-address", "dns-upstream", "dns-fallback-timeout", "resolv-conf")
	}
	switch {
	case !on("proxy"):
		inv.warnIdle(c, when("with --proxy=false", "proxy"), "H", "tls", "tlsverify", "tlscacert", "tlscert", "tlskey", "no-default-ipalloc", "rewrite-inspect")
	case !c.Bool("tls") && !c.Bool("tlsverify"):
		inv.warnIdle(c, when("without --tls or --tlsverify", "tls", "tlsverify"), "tlscacert", "tlscert", "tlskey")
	case !c.Bool("tlsverify"):
		inv.warnIdle(c, when("without --tlsverify", "tlsverify"), "tlscacert")
	}
	if !c.IsSet("join") && os.Getenv("WEAVE_JOIN") == "" {
		inv.warnIdle(c, when("without --join", "join"), "force")
	}
	if c.Bool("no-fastdp") {
		inv.warnIdle(c, when("with --no-fastdp", "no-fastdp"), "fastdp-encryption", "esp-offload", "no-esp-offload")
	} else if c.String("fastdp-encryption") == config.EncryptWireGuard {
		inv.warnIdle(c, when("with --fastdp-encryption=wireguard", "fastdp-encryption"), "esp-offload", "no-esp-offload")
	} else if c.Bool("no-esp-offload") {
		inv.warnIdle(c, when("with --no-esp-offload", "no-esp-offload"), "esp-offload")
	}
	if !c.Bool("ipv6") {
		inv.warnIdle(c, when("with --ipv6=false", "ipv6"), "ipalloc-range-v6")
	}
	for _, e := range config.Engines {
		name := e.Name + "-api"
		if choice := c.String("runtime"); choice != "auto" && !slices.Contains(strings.Split(choice, ","), e.Name) && c.String(name) != "" {
			inv.warnIdle(c, when("with --runtime="+choice, "runtime"), name)
		}
	}
	if !on("plugin") {
		inv.warnIdle(c, when("with --plugin=false", "plugin"), "plugin-socket", "plugin-mesh-socket")
	}
	switch {
	case kube:
		inv.warnIdle(c, when("in 'weave kube', which has --kubeconfig and --node"), "network-policies", "kubernetes-node")
	case c.String("network-policies") == "":
		inv.warnIdle(c, when("without --network-policies", "network-policies"), "kubernetes-node")
	}
}

// ownVariables are the variables that users set for weave.
var ownVariables = []string{
	"WEAVE_PASSWORD", "WEAVE_JOIN", "WEAVE_PORT", "WEAVE_MTU", "WEAVE_NO_FASTDP", "WEAVE_HTTP_ADDR", "WEAVE_STATUS_ADDR", "WEAVE_STATE_DIR",
	"WEAVE_RUN_DIR", "WEAVE_MULTICAST", "WEAVE_LAB", "WEAVE_CIDR", "WEAVE_WAIT", "WEAVE_OPEN",
}

// podVariables are the settings of Weave Net's pods that `weave kube` does not read, with the options that take their place.
var podVariables = map[string]string{
	"IPALLOC_RANGE": "--ipalloc-range", "IPALLOC_INIT": "--ipalloc-init", "CONN_LIMIT": "--conn-limit", "KUBE_PEERS": "--peer",
	"EXTRA_ARGS": "its options",
}

// ignoredVariables explains the variables that seem meant for launch and do not do what they say. It leaves other WEAVE_ variables alone,
// which may belong to scripts or to other programs.
func ignoredVariables(environ []string, kube bool) (why []string) {
	var rests []string
	for _, name := range ownVariables {
		rests = append(rests, strings.TrimPrefix(name, "WEAVE_"))
	}
	flags := launchFlags()
	for _, variable := range slices.Sorted(slices.Values(environ)) {
		name, value, _ := strings.Cut(variable, "=")
		rest, ours := strings.CutPrefix(strings.ToUpper(name), "WEAVE_")
		option := strings.ToLower(strings.ReplaceAll(rest, "_", "-"))
		on, isSwitch := spelling.Switch(value)
		switch best := spelling.Closest(rest, rests); {
		case value == "":
		case name == "WEAVE_NO_FASTDP" && isSwitch && !on:
			why = append(why, fmt.Sprintf("%s turns the kernel path off, as any value does: unset the variable to use it", variable))
		case kube && podVariables[name] != "":
			why = append(why, fmt.Sprintf("the variable %s is ignored: add %s to the container's args", name, podVariables[name]))
		case !ours || slices.Contains(ownVariables, name):
		case findFlag(flags, option) != nil && !slices.Contains(rests, rest):
			why = append(why, fmt.Sprintf("the variable %s is ignored: use %s", name, dashed(option)))
		case best != "":
			why = append(why, fmt.Sprintf("the variable %s is ignored: did you mean WEAVE_%s?", name, best))
		}
	}
	return why
}
