package runtime

import (
	"net/netip"
	"slices"
)

// Site is a subnet behind a router on the default network.
type Site struct {
	Subnet netip.Prefix
	Via    netip.Addr // the router's address, of the same IP version
}

// SitesFor returns the sites that an interface with these addresses has routes to: those whose router is a neighbour in one of its
// subnets. Of several sites with the same subnet it returns the first.
func SitesFor(addresses []netip.Prefix, sites []Site) (out []Site) {
	for _, s := range sites {
		near := slices.ContainsFunc(addresses, func(p netip.Prefix) bool { return p.Contains(s.Via) && p.Addr() != s.Via })
		if near && !slices.ContainsFunc(out, func(had Site) bool { return had.Subnet == s.Subnet }) {
			out = append(out, s)
		}
	}
	return out
}

// PlanSites returns the steps that take an interface's routes to sites from seen to want.
func PlanSites(ns Identity, link string, want, seen []Site) (steps []Step) {
	add := func(op Op, list, except []Site) {
		for _, s := range list {
			if !slices.Contains(except, s) {
				steps = append(steps, Step{Op: op, Namespace: ns, Link: link, Prefix: s.Subnet, Value: s.Via.String()})
			}
		}
	}
	add(RemoveSite, seen, want) // first, because a subnet may have moved to another router
	add(AddSite, want, seen)
	return steps
}

// SiteRules returns the rules for packets from the sites' subnets to containers, in order. They must precede ExposeRules, which would
// masquerade bridged packets if net.bridge.bridge-nf-call-iptables is set. A packet that has come through the host is masqueraded all the
// same, since its reply would go to the site's router instead. That concerns forwarded ports, and a network of the host that has the same
// addresses as a site.
//
// There are no such rules if the host translates no addresses, because they would turn on connection tracking.
func SiteRules(bridge string, exposed []Exposure, led []Forwarding, sites []Site) (rules []Rule) {
	if len(subnets(exposed, len(led) == 0)) == 0 {
		return nil
	}
	var list []netip.Prefix
	for _, s := range sites {
		list = Add(list, []netip.Prefix{s.Subnet})
	}
	for _, subnet := range list {
		for _, r := range []Rule{
			{Label: "led", DNATed: true, Verdict: Masquerade},
			{Label: "routed", Routed: true, Verdict: Masquerade},
			{Label: "sent", FromHost: true, Verdict: Masquerade},
			{Label: "bridged", Verdict: Return},
		} {
			r.Place, r.Label, r.Out, r.Source = Postrouting, r.Label+" from "+subnet.String(), bridge, subnet
			rules = append(rules, r)
		}
	}
	return rules
}
