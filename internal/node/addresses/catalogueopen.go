package addresses

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"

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
func (l *Catalogue) DescribeBypassed(d *api.Description, read func() []runtime.Refusal) {
	read = sync.OnceValue(read)
	for _, n := range l.List() {
		if n.Use[l.self] == 0 {
			continue
		}
		if err := CheckBypass(n, read); err != nil {
			d.AddProblems(api.ProblemOption, err.Error())
		}
	}
}

// TextBypassed is part of the error of CheckBypass.
const TextBypassed = "weave starts no containers in it"

// CheckBypass returns an error if a network's way out would bypass a rule of the host's firewall that names its addresses. It calls read
// only if that may matter.
func CheckBypass(n networks.Network, read func() []runtime.Refusal) error {
	if n.Segment == 0 || n.Internal {
		return nil
	}
	for _, r := range read() {
		if slices.ContainsFunc(n.Prefixes(), func(p netip.Prefix) bool { return p.Overlaps(r.Addresses) && p.Bits() <= r.Addresses.Bits() }) {
			return api.Invalid(fmt.Sprintf("the rule for %s in the firewall's chain %s blocks nothing, because the containers of the network %s meet the host "+
				"at the addresses of their way out, so %s. Make the network internal, or replace that rule with one that matches the outside address, "+
				"or the published port with '-m conntrack --ctorigdstport'", r.Addresses, r.Chain, n.Name, TextBypassed))
		}
	}
	return nil
}
