package runtime

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Filter says which IPv4 multicast a container accepts on its interface. With On it accepts only packets from Sources, IGMP, and packets
// without a source address (DHCP). Sources are masked, sorted and distinct, or nil.
type Filter struct {
	On      bool
	Sources []netip.Prefix
}

const (
	noSources  = "none"
	sourcesSep = ","
)

// FilterFor returns the filter that restricts multicast to the subnets of these addresses.
func FilterFor(addresses []netip.Prefix) Filter {
	f := Filter{On: true}
	for _, a := range addresses {
		if a.Addr().Is4() {
			f.Sources = append(f.Sources, a.Masked())
		}
	}
	slices.SortFunc(f.Sources, netip.Prefix.Compare)
	f.Sources = slices.Compact(f.Sources)
	return f
}

// String returns the filter as FilterMulticast steps hold it: "off", "none", or the sources separated by commas.
func (f Filter) String() string {
	if !f.On {
		return off
	}
	if len(f.Sources) == 0 {
		return noSources
	}
	texts := make([]string, len(f.Sources))
	for i, s := range f.Sources {
		texts[i] = s.String()
	}
	return strings.Join(texts, sourcesSep)
}

// ParseFilter parses the result of Filter.String.
func ParseFilter(text string) (Filter, error) {
	switch text {
	case off:
		return Filter{}, nil
	case noSources:
		return Filter{On: true}, nil
	}
	var sources []netip.Prefix
	for s := range strings.SplitSeq(text, sourcesSep) {
		p, err := netip.ParsePrefix(s)
		if err != nil || !p.Addr().Is4() {
			return Filter{}, fmt.Errorf("parse filter: %q is no IPv4 prefix", s)
		}
		sources = append(sources, p)
	}
	return FilterFor(sources), nil
}
