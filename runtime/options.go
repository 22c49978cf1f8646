package runtime

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"weave.example/weave/internal/util/spelling"
)

// The driver options of networks.
const (
	OptionShared    = "works.weave.shared" // makes a network part of the default network
	optionMulticast = "works.weave.multicast"
	optionMTU       = "mtu"
	optionDockerMTU = "com.docker.network.driver.mtu"
	optionPrefix    = ofDocker + "container_iface_prefix"

	ofDocker = "com.docker.network."
	ofBridge = ofDocker + "bridge."
)

// OptionInterface is the option of an endpoint that Compose makes of interface_name.
const OptionInterface = ofDocker + "endpoint.ifname"

// networkOptions are the options that all hosts of a network must agree on. Misspellings of them are refused.
var networkOptions = []string{optionMTU, optionDockerMTU, optionMulticast, OptionShared}

// A treatment is what weave does with an option of the engines' bridge drivers.
type treatment string

const (
	honoured treatment = "honoured" // by weave, or by the engine for any driver
	harmless treatment = "harmless" // it has no effect, and would close nothing
	refused  treatment = "refused"  // it closes something or chooses the source address
)

// A bridgeOption is a documented option of Docker's or Podman's bridge driver.
type bridgeOption struct {
	key       string
	treatment treatment
	endpoint  bool // it belongs to a container's connection, not to the network

	// The rest is for refused options.
	accepts []string                         // values that close nothing
	holds   func(EngineNetwork, string) bool // reports whether another value holds in a network; nil: in none
	risk    string                           // what happens despite the option
	remedy  string                           // what to do without it; VALUE stands for its value
}

const (
	riskOutbound = "containers reach the outside from the host's address"
	riskSource   = "the host's routes choose the source address"

	useInternal = "use --internal, in Compose 'internal: true', to close the way out"
	useBridge   = "connect the containers also to a bridge network with that option, which then carries their outside traffic"
)

// bridgeOptions agrees with the tables in docs/reference/networks.md. All networks share the outlet's bridge, so none can configure it.
var bridgeOptions = []bridgeOption{
	{key: optionMTU, treatment: honoured},
	{key: optionDockerMTU, treatment: honoured},
	{key: optionPrefix, treatment: honoured},
	{key: ofDocker + "enable_ipv4", treatment: honoured},
	{key: ofDocker + "enable_ipv6", treatment: honoured},
	{key: ofDocker + "advertise_addr_nmsgs", treatment: honoured},
	{key: ofDocker + "advertise_addr_ms", treatment: honoured},

	{key: ofBridge + "name", treatment: harmless},
	{key: ofBridge + "default_bridge", treatment: harmless},
	{key: ofBridge + "trusted_host_interfaces", treatment: harmless},
	{key: "metric", treatment: harmless},

	refuse(ofBridge+"host_binding_ipv4", noOutlet, "published ports are open at all of the host's addresses",
		"name the address in each published port, as in -p VALUE:8080:80", "0.0.0.0"),
	refuse(ofBridge+"enable_icc", nil, "the containers reach each other",
		"keep them apart with separate networks, or with a policy: see 'weave policy --help'", "true"),
	refuse(ofBridge+"enable_ip_masquerade", noOutlet, riskOutbound, useInternal, "true"),
	refuse(ofBridge+"inhibit_ipv4", noOutlet, riskOutbound, useInternal, "false"),
	refuse(ofBridge+"gateway_mode_ipv4", noOutlet, riskOutbound, useInternal+", or "+useBridge, "nat", "nat-unprotected"),
	refuse(ofBridge+"gateway_mode_ipv6", noOutlet6, riskOutbound, useInternal+", or "+useBridge, "nat", "nat-unprotected"),
	refuse(ofDocker+"host_ipv4", noOutlet, riskSource, useBridge, "0.0.0.0"),
	refuse(ofDocker+"host_ipv6", noOutlet6, riskSource, useBridge, "::"),
	refuse("outbound_addr4", noOutlet, riskSource, useBridge),
	refuse("outbound_addr6", noOutlet6, riskSource, useBridge),
	refuse("no_default_route", noOutlet, riskOutbound, useInternal, "false"),
	refuse("isolate", isolated, "containers reach other networks", "use a separate network with --internal", "false"),
	refuse("mode", nil, "containers are on no bridge of yours", useBridge, "managed"),
	refuse("vlan", nil, "containers are in no VLAN", useBridge),
	refuse("vrf", nil, "outside traffic follows the host's main routes", useBridge),

	{key: OptionInterface, treatment: honoured, endpoint: true},
	{key: "interface_name", treatment: honoured, endpoint: true},
	{key: ofDocker + "endpoint.sysctls", treatment: honoured, endpoint: true},
	{key: "link_local_ips", treatment: honoured, endpoint: true},
	{key: "host_interface_name", treatment: harmless, endpoint: true},
	{key: "gw_priority", treatment: honoured, endpoint: true}, // for names; Docker gives a bridge the default route regardless
}

func refuse(key string, holds func(EngineNetwork, string) bool, risk, remedy string, accepts ...string) bridgeOption {
	return bridgeOption{key: key, treatment: refused, accepts: accepts, holds: holds, risk: risk, remedy: remedy}
}

func noOutlet(n EngineNetwork, _ string) bool { return n.Internal }

func noOutlet6(n EngineNetwork, _ string) bool {
	return n.Internal || !n.IPv6 && !slices.ContainsFunc(n.Subnets, func(s NetworkSubnet) bool { return s.Prefix.Addr().Is6() })
}

// isolated reports whether Podman's option isolate holds. The outlet is isolated, but not strictly.
func isolated(n EngineNetwork, value string) bool {
	return !IsShared(n.Options) && (value == "true" || value == "strict" && n.Internal)
}

// met reports whether a network is as closed as this option asks.
func (o bridgeOption) met(n EngineNetwork) bool {
	value := n.Options[o.key]
	if on, ok := spelling.Switch(value); ok {
		value = strconv.FormatBool(on)
	}
	return o.treatment != refused || value == "" || slices.Contains(o.accepts, value) || o.holds != nil && o.holds(n, value)
}

// unmetOptions explains each option that would close something on a bridge, and does not in n. drop tells the user how to get rid of it.
func unmetOptions(n EngineNetwork, drop string) (why []string) {
	for _, o := range bridgeOptions {
		if o.met(n) {
			continue
		}
		value := n.Options[o.key]
		address := "127.0.0.1"
		if a, err := netip.ParseAddr(value); err == nil {
			address = strings.TrimSuffix(netip.AddrPortFrom(a.WithZone(""), 0).String(), ":0") // IPv6 needs brackets
		}
		remedy := strings.ReplaceAll(o.remedy, "VALUE", address)
		why = append(why, fmt.Sprintf("the option %s=%q does not hold on weave, where %s; %s, and %s", o.key, value, o.risk, drop, remedy))
	}
	return why
}

// OptionProblems explains each option of an existing network that [CheckClosingOptions] would refuse.
func OptionProblems(n EngineNetwork) (problems []string) {
	for _, why := range unmetOptions(n, "remove the network on all hosts, create it without the option") {
		problems = append(problems, "in the network "+n.Name+", "+why)
	}
	return problems
}

// CheckClosingOptions returns an error if an option would close something or choose the source address on a bridge, and does not in n.
func CheckClosingOptions(n EngineNetwork) error {
	if why := unmetOptions(n, "leave it out"); len(why) > 0 {
		return errors.New(strings.Join(why, ". Also, "))
	}
	return nil
}

// AddedOptions returns the options that a request has beyond those of the network that it joins.
func AddedOptions(asked, existing map[string]string) map[string]string {
	added := map[string]string{}
	for key, value := range asked {
		if has, ok := existing[key]; !ok || has != value {
			added[key] = value
		}
	}
	return added
}

// treatmentOf returns the treatment of a network's option, or "" if the option is unknown.
func treatmentOf(key string) treatment {
	if slices.Contains(networkOptions, key) {
		return honoured
	}
	for _, o := range bridgeOptions {
		if o.key == key && !o.endpoint {
			return o.treatment
		}
	}
	return ""
}

// OptionMayDiffer reports whether a host may join a network that has another value for an option.
func OptionMayDiffer(key string) bool {
	return IsForeignOption(key) || treatmentOf(key) == harmless || treatmentOf(key) == refused
}

// IsEngineOption reports whether an option is in Docker's namespace. Engines and Compose pass such options to any driver.
func IsEngineOption(key string) bool { return strings.HasPrefix(key, "com.docker.") }

// IsForeignOption reports whether an option is meant for another tool, as com.example.owner is. Its key has a dot, is outside weave's
// namespaces, and resembles none of weave's keys.
func IsForeignOption(key string) bool {
	own := strings.HasPrefix(strings.TrimPrefix(strings.ToLower(key), "works."), "weave.")
	return strings.Contains(key, ".") && !own && spelling.Closest(key, networkOptions) == ""
}

// CheckNewNetwork returns an error if a part of a network would not take effect, unless that is a harmless or foreign option. It is for
// networks that a user creates. Those that exist must keep working, and get [IgnoredOptions] and [OptionProblems] instead.
func CheckNewNetwork(n EngineNetwork) error {
	for _, key := range slices.Sorted(maps.Keys(n.Options)) {
		if treatmentOf(key) == "" && !IsForeignOption(key) {
			return errors.New(unknownOption(key))
		}
	}
	if err := CheckClosingOptions(n); err != nil {
		return err
	}
	if _, err := ParseNetworkOptions(n.Options, n.IPv6); err != nil {
		return err
	}
	if a, b := n.Options[optionMTU], n.Options[optionDockerMTU]; a != "" && b != "" && a != b {
		return fmt.Errorf("the options %s=%s and %s=%s contradict each other: give one of them", optionMTU, a, optionDockerMTU, b)
	}
	// All hosts must agree on it, and they take every value but "false" for true.
	if text := n.Options[OptionShared]; text != "" && text != "false" {
		if on, _ := spelling.Switch(text); !on {
			return fmt.Errorf("the option %s is true or false, not %q", OptionShared, text)
		}
	}
	if n.NoIPv4 {
		return errors.New("every network of weave has an IPv4 subnet: leave out --ipv4=false, or enable_ipv4 in a compose file. --ipv6 adds IPv6")
	}
	for i, s := range n.Subnets {
		if err := s.check(); err != nil {
			return err
		}
		if j := slices.IndexFunc(n.Subnets, func(o NetworkSubnet) bool { return o.Prefix.Addr().Is4() == s.Prefix.Addr().Is4() }); j < i {
			return fmt.Errorf("a network has one subnet of IPv4 and one of IPv6, not %s as well as %s", s.Prefix, n.Subnets[j].Prefix)
		}
	}
	return nil
}

// IgnoredOptions explains each of a network's driver options that has no effect, except those of [OptionProblems].
func IgnoredOptions(options map[string]string, ipv6 bool) (why []string) {
	for _, key := range slices.Sorted(maps.Keys(options)) {
		switch treatmentOf(key) {
		case "":
			why = append(why, unknownOption(key))
		case harmless:
			why = append(why, "the option "+key+" is for the engine's bridges, and harmless here")
		}
	}
	if _, err := ParseNetworkOptions(options, ipv6); err != nil {
		why = append(why, err.Error())
	}
	return why
}

func unknownOption(key string) string {
	return fmt.Sprintf("unknown option %q of a network: %s", key, spelling.Advice(key, networkOptions))
}

// IsShared reports whether OptionShared is set. The option needs no value.
func IsShared(options map[string]string) bool {
	value, ok := options[OptionShared]
	return ok && value != "false"
}
