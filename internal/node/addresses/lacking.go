package addresses

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
)

// Lacking returns a warning for each address that a holder was to give up, and that is not among the removed ones.
func Lacking(holder string, asked []api.AddressSpec, removed []netip.Prefix, defaultSubnet netip.Prefix) (warnings []string) {
	for _, s := range asked {
		subnet := cmp.Or(s.Prefix, defaultSubnet)
		switch {
		case !s.Allocate && !slices.Contains(removed, s.Prefix):
			warnings = append(warnings, fmt.Sprintf("%s has no address %s to remove; 'weave ps' lists its addresses", holder, s.Prefix))
		case s.Allocate && !slices.ContainsFunc(removed, func(p netip.Prefix) bool { return subnet.Contains(p.Addr()) }):
			warnings = append(warnings, fmt.Sprintf("%s has no address in %s to remove; 'weave ps' lists its addresses", holder, subnet))
		}
	}
	return warnings
}
