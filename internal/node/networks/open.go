package networks

import (
	"fmt"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// moreOpen explains where a network's own settings leave it more open than a bridge would be.
func moreOpen(n networks.Network) []string {
	problems := runtime.OptionProblems(n.ForEngine())
	if n.Shared && !runtime.IsShared(n.Options) && n.Labels["com.docker.compose.project"] != "" {
		problems = append(problems, fmt.Sprintf("the project's network %s is not separate from the default network, because its subnet %s is in weave's range; "+
			"recreate it with another subnet, or with the option %s=true if that is intended", n.Name, n.Subnet, runtime.OptionShared))
	}
	return problems
}

// DescribeBypassed adds the rules of the host's firewall that were meant for the containers of a network on a bridge. It calls read only
// if that may matter.
func (l *Loop) DescribeBypassed(d *api.Description, read func() []runtime.Refusal) {
	used := slices.DeleteFunc(slices.Clone(l.List()), func(n networks.Network) bool { return n.Shared || n.Internal || n.Use[l.self] == 0 })
	if len(used) == 0 {
		return
	}
	rules := read()
	for _, n := range used {
		d.AddProblems(api.ProblemOption, bypassed(n, rules))
	}
}

// bypassed describes the first rule that names addresses of a network, or returns "".
func bypassed(n networks.Network, rules []runtime.Refusal) string {
	for _, r := range rules {
		if slices.ContainsFunc(n.Prefixes(), func(p netip.Prefix) bool { return p.Overlaps(r.Addresses) && p.Bits() <= r.Addresses.Bits() }) {
			return fmt.Sprintf("the rule for %s in the firewall's chain %s blocks nothing, because the containers of the network %s meet the host at the addresses "+
				"of their way out; match the outside address, or the published port with '-m conntrack --ctorigdstport', and delete that rule", r.Addresses, r.Chain, n.Name)
		}
	}
	return ""
}
