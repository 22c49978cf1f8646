package filter

import (
	"net/netip"
	"slices"
)

// WithSites returns a document in which whatever contains a client by the criterion client also contains the site behind it. sites maps a
// client's name to the site's subnets. A site has addresses but no names, labels or peer, so a term with any such criterion does not
// contain it, and a term with subnets contains only the part within them.
//
// Groups, operands and rules keep their indexes and texts. d is not modified, but shares memory with the result.
func (d *Document) WithSites(sites map[string][]netip.Prefix) *Document {
	extend := func(terms []Term) []Term {
		var nets []netip.Prefix
		for _, t := range terms {
			nets = append(nets, t.siteNets(sites)...)
		}
		if len(nets) == 0 {
			return terms
		}
		slices.SortFunc(nets, netip.Prefix.Compare)
		return append(slices.Clip(terms), Term{Subnets: slices.Compact(nets)})
	}
	out := *d
	if d.Draft != nil {
		out.Draft = d.Draft.WithSites(sites)
	}
	out.Groups, out.Operands = slices.Clone(d.Groups), slices.Clone(d.Operands)
	for i := range out.Groups {
		out.Groups[i].Terms = extend(out.Groups[i].Terms)
	}
	for i := range out.Operands {
		out.Operands[i].Terms = extend(out.Operands[i].Terms)
	}
	return &out
}

// siteNets returns the parts of the sites that the term contains.
func (t Term) siteNets(sites map[string][]netip.Prefix) []netip.Prefix {
	rest := t
	if rest.Clients = nil; len(t.Clients) == 0 || !rest.OnlySubnets() {
		return nil
	}
	var out []netip.Prefix
	for name, nets := range sites {
		if !anyGlob(t.Clients, name) {
			continue
		}
		for _, site := range nets {
			if site = site.Masked(); site.IsValid() && len(t.Subnets) == 0 {
				out = append(out, site)
			}
			for _, s := range t.Subnets {
				switch { // of two prefixes that overlap, one contains the other
				case !s.Overlaps(site):
				case s.Bits() > site.Bits():
					out = append(out, s)
				default:
					out = append(out, site)
				}
			}
		}
	}
	return out
}
