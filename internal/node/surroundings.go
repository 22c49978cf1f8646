package node

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/runtime/networks"
)

// The parts in this file watch what other programs may change at any time. They report it, and never keep the daemon from starting.

// openPassage keeps the host's firewall from dropping the packets between containers.
func (n *node) openPassage(_ context.Context, p *part) error {
	subnets := []netip.Prefix{n.cfg.Addresses.Range, n.cfg.Addresses.V6}
	subnets = slices.DeleteFunc(subnets, func(p netip.Prefix) bool { return !p.IsValid() })
	p.loop(serveHost, "watch the host's firewall", func(ctx context.Context) error {
		n.bridge.KeepPassage(ctx, subnets)
		return nil
	})
	return nil
}

// BridgeOf returns the name of the bridge of root's daemon with a state directory. It may be running.
func BridgeOf(stateDir string) string { return dataplane.InterfacesOf(stateDir).Bridge }

// openOverlaps reports the host's routes and its engines' networks that overlap the range.
func (n *node) openOverlaps(_ context.Context, p *part) error {
	p.describe = func(_ context.Context, d *api.Description) {
		for _, h := range n.catalogue.View().Hosts {
			if h.Name == n.memory.Name {
				d.AddProblems(api.ProblemSubnet, overlapping(n.cfg.Addresses, h.Locals)...)
			}
		}
	}
	return nil
}

// maxOverlaps is the number of subnets that a problem names.
const maxOverlaps = 3

// overlapping describes the local subnets that overlap the range. A user who has chosen the range may have taken it from a larger network,
// or may route it to another host, so a subnet that contains it is no problem then.
func overlapping(c config.AddressConfig, locals []networks.Local) (texts []string) {
	var within []string
	for _, l := range locals {
		switch {
		case !l.Subnet.Overlaps(c.Range):
		case l.Subnet.Bits() > c.Range.Bits():
			within = append(within, fmt.Sprintf("%s for %s", l.Subnet, l.User))
		case c.Unchosen:
			texts = append(texts, fmt.Sprintf("the range %s is within %s, which this host uses for %s. Containers do not reach that network's addresses "+
				"in the range, nor does this host while it is exposed. If it has none there, accept this with "+
				"'weave stop; weave launch --resume --ipalloc-range %[1]s'", c.Range, l.Subnet, l.User))
		}
	}
	if len(within) > maxOverlaps {
		within = append(within[:maxOverlaps], fmt.Sprintf("%d more", len(within)-maxOverlaps))
	}
	if len(within) > 0 {
		texts = append(texts, fmt.Sprintf("within the range %s this host also uses %s. It does not reach weave's containers at those addresses, "+
			"and these do not reach that network: give it another subnet", c.Range, strings.Join(within, ", ")))
	}
	return texts
}
