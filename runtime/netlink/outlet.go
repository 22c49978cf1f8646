package netlink

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// FitOutlet makes the outlet of the network namespace at path behave as an interface of the container's own network would:
//
//   - Published ports also reach servers that listen only on the container's address.
//   - Connections from that address get answers.
//   - Outbound traffic keeps to the network's MTU.
//
// The outlet's bridge is in the process's own namespace, and KeepApart has isolated its port. FitOutlet is idempotent, and what it does
// lasts without a daemon.
func FitOutlet(path string, o runtime.Outlet) error {
	host, err := openNamespace(threadNamespace)
	if err != nil {
		return err
	}
	defer host.Close()
	inside, err := openNamespace(path)
	if err != nil {
		return err
	}
	defer inside.Close()
	found, err := findOutlet(host, inside, o)
	if err != nil {
		return err
	}
	found.forgetNeighbours()
	found.Apart = true
	if err := found.fit(o); err != nil || found.bridge == nil || len(o.Addresses) == 0 || !slices.ContainsFunc(o.Ports, runtime.PublishedPort.Translatable) {
		return err
	}
	return found.allowHairpin()
}

// allowHairpin lets the other containers on the bridge reach published ports through the host. It replaces the isolation of KeepApart by
// rules, if the kernel takes them.
func (t *outlet) allowHairpin() error {
	if firewall.SetApartGroup(t.host.NS, t.bridge.Attrs().Name) != nil {
		return nil
	}
	if err := t.host.LinkSetGroup(t.port, firewall.ApartGroup); err != nil {
		return err
	}
	return t.host.LinkSetIsolated(t.port, false)
}

// An outlet is a container's way out, as the kernel has it.
type outlet struct {
	firewall.OutletLinks
	host, inside *namespace
	link         vnl.Link    // nil if the container has none
	port, bridge vnl.Link    // the other end; nil if that is on no bridge of the host
	routes       []vnl.Route // the default routes through link
}

// findOutlet finds a container's outlet. A VPN may have replaced the default route, so any other veth with an address will do.
func findOutlet(host, inside *namespace, o runtime.Outlet) (*outlet, error) {
	links, err := netns.Retry(inside.LinkList)
	if err != nil {
		return nil, fmt.Errorf("list the container's interfaces: %w", err)
	}
	defaults, err := inside.defaultRoutes()
	if err != nil {
		return nil, err
	}
	found := &outlet{host: host, inside: inside}
	ours := func(p netip.Prefix) bool {
		return slices.Contains(o.Addresses, p.Addr()) || slices.Contains(o.Others, p.Addr())
	}
	for _, link := range links {
		a := link.Attrs()
		if link.Type() != "veth" {
			continue
		}
		addresses, err := inside.addresses(link)
		routes := slices.DeleteFunc(slices.Clone(defaults), func(r vnl.Route) bool { return r.LinkIndex != a.Index })
		switch {
		case err != nil:
			return nil, err
		case slices.ContainsFunc(addresses, ours) || strings.HasPrefix(a.Name, runtime.Inner):
			found.Weave = append(found.Weave, a.Index)
		case len(addresses) == 0 || a.Name != cmp.Or(o.Link, a.Name):
		case found.link == nil || len(routes) > len(found.routes):
			found.link = link
			found.Index = a.Index
			found.Addresses = addresses
			found.routes = routes
		}
	}
	if found.link == nil {
		return found, nil
	}
	for _, p := range found.Addresses {
		found.Gateways = append(found.Gateways, gatewayIn(p, found.routes))
	}
	if port, err := host.LinkByIndex(found.link.Attrs().ParentIndex); err == nil && port.Attrs().ParentIndex == found.Index {
		found.port = port
		found.bridge, _ = host.LinkByIndex(port.Attrs().MasterIndex)
	}
	return found, nil
}

// defaultRoutes lists the default routes of the main table.
func (s *namespace) defaultRoutes() (all []vnl.Route, err error) {
	for _, family := range []int{vnl.FAMILY_V4, vnl.FAMILY_V6} {
		want := &vnl.Route{Dst: netns.Everything(family == vnl.FAMILY_V6)}
		routes, err := netns.Retry(func() ([]vnl.Route, error) { return s.RouteListFiltered(family, want, vnl.RT_FILTER_DST) })
		if err != nil && !noIPv6(err) {
			return nil, fmt.Errorf("list the default routes: %w", err)
		}
		all = append(all, routes...)
	}
	return all, nil
}

// gatewayIn returns the routes' gateway in a subnet, or else the one that engines choose.
func gatewayIn(subnet netip.Prefix, routes []vnl.Route) netip.Addr {
	for _, r := range routes {
		if a, _ := netip.AddrFromSlice(r.Gw); subnet.Contains(a.Unmap()) {
			return a.Unmap()
		}
	}
	return subnet.Masked().Addr().Next()
}

// fit writes the outlet's rules, and limits its routes.
func (t *outlet) fit(o runtime.Outlet) error {
	if t.link == nil {
		o = runtime.Outlet{}
	}
	return errors.Join(t.limitRoutes(o.MTU), firewall.SetOutlet(t.inside.NS, o, t.OutletLinks))
}

// limitRoutes lowers the MTU of the default routes. A lower MTU of the interface would lose large incoming datagrams, and one of both its
// ends would hold for the whole bridge.
func (t *outlet) limitRoutes(mtu int) error {
	for _, r := range t.routes {
		if mtu == 0 || mtu >= cmp.Or(r.MTU, t.link.Attrs().MTU) {
			continue
		}
		r.MTU = mtu
		if r.Family == vnl.FAMILY_V6 {
			r.MTU = max(mtu, runtime.MinIPv6MTU)
		}
		r.Flags &= unix.RTNH_F_ONLINK // the others are the kernel's
		if err := t.inside.RouteReplace(&r); err != nil {
			return fmt.Errorf("set the MTU of its default route: %w", err)
		}
	}
	return nil
}

// forgetNeighbours makes the host forget the MAC addresses that earlier holders of the outlet's addresses had.
func (t *outlet) forgetNeighbours() {
	if t.bridge == nil {
		return
	}
	for _, p := range t.Addresses {
		_ = t.host.NeighDel(&vnl.Neigh{LinkIndex: t.bridge.Attrs().Index, IP: p.Addr().AsSlice()}) // there may be none
	}
}

// DropsOutlets reports whether containers are on the bridge of Podman's outlets, and the policy of iptables' chain FORWARD drops all that
// they send to other machines. In doubt it returns false.
func (h *Host) DropsOutlets() bool {
	bridge, err := h.ns.LinkByName(runtime.OutletBridge)
	if err != nil || bridge.Attrs().RawFlags&unix.IFF_LOWER_UP == 0 {
		return false
	}
	conn, err := nft.Open(h.ns.NS)
	if err != nil {
		return false
	}
	defer conn.Close()
	filter := nft.Table{Family: nftables.TableFamilyIPv4, Name: "filter"}
	chains, _ := conn.Chains(filter.Family)
	drops := slices.ContainsFunc(chains, func(c *nftables.Chain) bool {
		return c.Table.Name == filter.Name && c.Name == "FORWARD" && c.Policy != nil && *c.Policy == nftables.ChainPolicyDrop
	})
	if !drops {
		return false
	}
	ways := map[uint32][]string{unix.NFT_META_IIFNAME: {runtime.OutletBridge}, unix.NFT_META_OIFNAME: h.ns.uplinks()}
	for reached, i := []string{"FORWARD"}, 0; i < len(reached); i++ {
		rules, err := conn.RawRules(filter, reached[i])
		if err != nil {
			return false
		}
		for _, rule := range rules {
			if len(rule) == 0 || isForOthers(rule, ways) {
				continue
			}
			last := rule[len(rule)-1]
			if last.Accepts() {
				return false
			}
			if next := last.Chain(); next != "" && !slices.Contains(reached, next) {
				reached = append(reached, next)
			}
		}
	}
	return true
}

// uplinks returns the names of the interfaces that have a default route.
func (s *namespace) uplinks() (names []string) {
	routes, _ := s.defaultRoutes() // without any, no rule for an interface lets packets out
	for _, r := range routes {
		if link, err := s.LinkByIndex(r.LinkIndex); err == nil {
			names = append(names, link.Attrs().Name)
		}
	}
	return names
}

// isForOthers reports whether a rule asks for an interface that is not among the names for its key of the expression meta.
func isForOthers(rule []nft.RawExpr, names map[uint32][]string) bool {
	for i, test := range rule[1:] {
		if rule[i].Name != "meta" || test.Name != "cmp" || test.Number(unix.NFTA_CMP_OP) != unix.NFT_CMP_EQ {
			continue
		}
		list, ofInterface := names[uint32(rule[i].Number(unix.NFTA_META_KEY))]
		matches := func(name string) bool { return bytes.HasPrefix(nft.IfName(name), test.Value(unix.NFTA_CMP_DATA)) }
		if ofInterface && !slices.ContainsFunc(list, matches) {
			return true
		}
	}
	return false
}
