package netlink

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

const (
	// siteProtocol marks weave's routes to sites. It is unassigned in include/uapi/linux/rtnetlink.h.
	siteProtocol = 'w'
	// siteMetric is so high that other routes to the same subnet win.
	siteMetric = 1_000_000
)

// site adds or removes a route to a site. It touches no route of another program.
//
// IPv6 passes over a route whose router does not answer, and would send the site's packets by the default route. A second route without
// a router keeps them on the link.
func (s *namespace) site(step runtime.Step, link vnl.Link) error {
	via, err := netip.ParseAddr(step.Value)
	if err != nil {
		return err
	}
	r := vnl.Route{LinkIndex: link.Attrs().Index, Dst: netns.IPNet(step.Prefix), Gw: via.AsSlice(), Protocol: siteProtocol, Priority: siteMetric}
	routes := []vnl.Route{r}
	if via.Is6() {
		r.Gw, r.Priority = nil, siteMetric+1
		routes = append(routes, r)
		_ = s.SetSysctl("net/ipv6/conf/"+link.Attrs().Name+"/router_probe_interval", "1") // or the router's return takes a minute
	}
	for _, r := range routes {
		if step.Op == runtime.RemoveSite {
			err = errors.Join(err, unless(s.RouteDel(&r), unix.ESRCH))
		} else if err == nil {
			err = unless(s.RouteAdd(&r), unix.EEXIST)
		}
	}
	return err
}

// backsSite reports whether a route is the second one to a site.
func backsSite(r vnl.Route) bool { return r.Protocol == siteProtocol && r.Priority == siteMetric+1 }

// hostSite is a site, with what the host has learned about it.
type hostSite struct {
	runtime.Site
	peer    netip.Addr // an address of the underlay that has been seen in the subnet
	refused bool       // the log says why the host has no route
}

// RouteSites gives the host routes to the sites behind its exposed subnets, and removes those to other sites. Expose and Restore keep the
// routes up to date.
//
// A site gets no route if it overlaps a route of the host, or if it contains an address that underlay returns. Such an address counts for
// as long as the site exists, because the route would keep a peer that has left from coming back. Calls of underlay are serialized.
func (h *Host) RouteSites(sites []runtime.Site, underlay func() []netip.Addr) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	had := h.sites
	h.sites, h.underlay = make([]hostSite, len(sites)), underlay
	for i, s := range sites {
		if k := slices.IndexFunc(had, func(old hostSite) bool { return old.Subnet == s.Subnet }); k >= 0 {
			h.sites[i] = had[k]
		}
		h.sites[i].Site = s
	}
	return h.routeSites()
}

// CheckUnderlay removes the routes to the sites in which the underlay has an address by now, and retries the routes that have failed. It is
// cheap if there are none.
func (h *Host) CheckUnderlay() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.findPeers() && !h.sitesFail {
		return nil
	}
	return h.routeSites()
}

// findPeers records the sites that contain an address of the underlay, and reports whether it found new ones.
func (h *Host) findPeers() (found bool) {
	if len(h.sites) == 0 {
		return false
	}
	list := h.underlay()
	for i, s := range h.sites {
		if k := slices.IndexFunc(list, s.Subnet.Contains); k >= 0 && !s.peer.IsValid() {
			h.sites[i].peer, found = list[k], true
		}
	}
	return found
}

// restoreSites repairs the host's routes to sites. Those of an earlier daemon stay until RouteSites.
func (h *Host) restoreSites() {
	if len(h.sites) > 0 {
		_ = h.routeSites() // it reports its failure
	}
}

// routeSites sets the host's routes to sites, and reports those that are not as wanted. The error leaves out the failures of single routes.
func (h *Host) routeSites() error {
	missing, err := h.setSiteRoutes()
	all := errors.Join(append(missing, err)...)
	h.sitesFail = all != nil
	failure.Note(h.log, all, "this host's own routes to the sites behind clients are incomplete; its programs do not reach them all")
	return err
}

func (h *Host) setSiteRoutes() (missing []error, err error) {
	bridge, err := h.ns.LinkByName(h.cfg.Bridge)
	if err != nil {
		return nil, fmt.Errorf("route to sites: %w", err)
	}
	_, seen, err := h.ns.routesBy(bridge)
	if err != nil {
		return nil, fmt.Errorf("route to sites: %w", err)
	}
	want, missing, err := h.safeSites(bridge, seen)
	warnings, failed := h.perform(context.Background(), runtime.PlanSites(runtime.Identity{}, h.cfg.Bridge, want, seen), nil, nil)
	for _, w := range warnings {
		missing = append(missing, errors.New(w))
	}
	return missing, errors.Join(err, failed)
}

// CheckSites returns an error if an attachment lacks a route to one of its sites. A site in whose network it has no address needs none.
func (h *Host) CheckSites(a runtime.Attachment) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	inside, err := h.enter(a.Target)
	if err != nil {
		return err
	}
	defer inside.Close()
	seen, err := h.observe(inside)
	if err != nil {
		return err
	}
	for _, s := range runtime.SitesFor(seen.Addresses, a.Sites) {
		if !slices.Contains(seen.Sites, s) {
			return fmt.Errorf("its routes do not allow one to the site %s via %s", s.Subnet, s.Via)
		}
	}
	return nil
}

// safeSites returns the sites that the host should have routes to, and why it cannot have others. seen are those that it has routes to.
// It only logs a site that the host may be part of: one that is the subnet of another of its routes, or that contains a peer.
func (h *Host) safeSites(bridge vnl.Link, seen []runtime.Site) (safe []runtime.Site, missing []error, err error) {
	h.findPeers()
	if len(h.sites) == 0 || len(h.exposed) == 0 {
		return nil, nil, nil
	}
	there, err := h.ns.addresses(bridge)
	routes, routesErr := h.ns.routes()
	if err := errors.Join(err, routesErr); err != nil {
		return nil, nil, fmt.Errorf("route to sites: %w", err)
	}
	for _, s := range seen { // only one each: another program may have added the same route
		if i := slices.Index(routes, runtime.Route{Prefix: s.Subnet, Device: h.cfg.Bridge}); i >= 0 {
			routes = slices.Delete(routes, i, i+1)
		}
	}
	exposed, _ := prefixesOf(h.exposed)
	exposed = runtime.Remove(exposed, runtime.Remove(exposed, there)) // a host without IPv6 lacks some
	for i, s := range h.sites {
		r, overlaps := runtime.Overlap(s.Subnet, routes, func(string) bool { return false })
		why := ""
		switch {
		case runtime.SitesFor(exposed, []runtime.Site{s.Site}) == nil:
		case overlaps && r.Prefix != s.Subnet:
			missing = append(missing, fmt.Errorf("the site %s overlaps with the host's route %s via %s; change one of them", s.Subnet, r.Prefix, r.Device))
		case overlaps:
			why = fmt.Sprintf("it overlaps with the host's route %s via %s", r.Prefix, r.Device)
		case s.peer.IsValid():
			why = fmt.Sprintf("it contains %s, an address of a peer", s.peer)
		default:
			safe = append(safe, s.Site)
		}
		if why != "" && !s.refused {
			h.log.Warn("cannot add the host's route to a site; only its containers reach the site", "site", s.Subnet, "why", why)
		}
		h.sites[i].refused = why != ""
	}
	return runtime.SitesFor(exposed, safe), missing, nil
}
