package runtime

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weave.example/weave/internal/util/spelling"
)

// The driver options of networks.
const (
	OptionShared    = "works.weave.shared" // makes a network part of the default network
	optionMulticast = "works.weave.multicast"
	optionMTU       = "mtu"
	optionDockerMTU = "com.docker.network.driver.mtu"
)

var networkOptions = []string{optionMTU, optionDockerMTU, optionMulticast, OptionShared}

// IsEngineOption reports whether an option is in Docker's namespace. Engines and Compose pass such options to any driver.
func IsEngineOption(key string) bool { return strings.HasPrefix(key, "com.docker.") }

// IsForeignOption reports whether an option is meant for another tool, as com.example.owner is. Its key has a dot, is outside weave's
// namespaces, and resembles none of weave's keys.
func IsForeignOption(key string) bool {
	own := strings.HasPrefix(strings.TrimPrefix(strings.ToLower(key), "works."), "weave.")
	return strings.Contains(key, ".") && !own && spelling.Closest(key, networkOptions) == ""
}

// CheckNewNetwork returns an error if a part of a network would not take effect, unless that is a foreign option. It is for networks that
// a user creates. Those that exist must keep working, and get [IgnoredOptions] instead.
func CheckNewNetwork(n EngineNetwork) error {
	for _, key := range slices.Sorted(maps.Keys(n.Options)) {
		if !slices.Contains(networkOptions, key) && !IsForeignOption(key) {
			return errors.New(unknownOption(key))
		}
	}
	if _, err := ParseNetworkOptions(n.Options, n.IPv6); err != nil {
		return err
	}
	if a, b := n.Options[optionMTU], n.Options[optionDockerMTU]; a != "" && b != "" && a != b {
		return fmt.Errorf("the options %s=%s and %s=%s contradict each other: give one of them", optionMTU, a, optionDockerMTU, b)
	}
	// Hosts of all releases must agree on it, and they take every value but "false" for true.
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

// IgnoredOptions explains each of a network's driver options that has no effect.
func IgnoredOptions(options map[string]string, ipv6 bool) (why []string) {
	for _, key := range slices.Sorted(maps.Keys(options)) {
		if !slices.Contains(networkOptions, key) {
			why = append(why, unknownOption(key))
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
