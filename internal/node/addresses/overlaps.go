package addresses

import (
	"context"
	"fmt"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/runtime/networks"
)

// openOverlaps reports the host's routes and its engines' networks that overlap the range.
func (ps *Parts) openOverlaps(_ context.Context, p *part.Part) error {
	p.Describe = func(_ context.Context, d *api.Description) {
		for _, h := range ps.Catalogue.View().Hosts {
			if h.Name == ps.Name {
				d.AddProblems(api.ProblemSubnet, overlapping(ps.Cfg.Addresses, h.Locals)...)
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
