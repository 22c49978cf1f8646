package netlink

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	vnl "github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// FitDockerOutlet is FitOutlet for a container of Docker. On runtime.GatewayBridge it also does what netavark does for Podman: it keeps to
// the MTU of the host's default route, and adds IPv6 if the container has that in one of its networks.
//
// It calls pass with the outlet's IPv6 address from weave before it adds that, and with the zero Addr once there is none. pass must update
// PassGateway.
func (h *Host) FitDockerOutlet(t runtime.Target, o runtime.Outlet, pass func(netip.Addr) error) error {
	inside, err := h.enter(t)
	if err != nil {
		return err
	}
	defer inside.Close()
	found, err := findOutlet(h.ns, inside, o)
	if err != nil {
		return err
	}
	v6 := o.Own(netip.IPv6Unspecified()).IsValid()
	if found.bridge == nil || found.bridge.Attrs().Name != runtime.GatewayBridge || !found.Addresses[0].Addr().Is4() {
		if v6 {
			err = h.checkOther6(found)
		}
		return errors.Join(err, pass(netip.Addr{}), found.fit(o))
	}
	o.LimitMTU(h.UplinkMTU())
	failed := h.setGateway6(found, v6, pass)
	if failed != nil {
		failed = errors.Join(found.lacks6(failed), h.setGateway6(found, false, pass))
	}
	found, err = findOutlet(h.ns, inside, o)
	if err != nil {
		return err
	}
	return errors.Join(failed, found.fit(o))
}

// lacks6 adds the consequences to the reason why an outlet has no IPv6.
func (t *outlet) lacks6(why error) error {
	return fmt.Errorf("it has no IPv6 outwards, and sees IPv6 clients as %s: %w", t.Gateways[0], why)
}

// checkOther6 fails if a bridge without IPv6 has replaced runtime.GatewayBridge. Among bridges, Docker would prefer the network with IPv6.
func (h *Host) checkOther6(t *outlet) error {
	if all, _ := t.inside.defaultRoutes(); len(t.routes) == 0 || slices.ContainsFunc(all, func(r vnl.Route) bool { return r.Family == vnl.FAMILY_V6 }) {
		return nil
	}
	if filters, err := h.DockerFilters6(); !filters && err == nil {
		return nil
	}
	return t.lacks6(fmt.Errorf("its bridge network %s carries its outside traffic; recreate that with --ipv6, or with weave's driver", t.Addresses[0].Masked()))
}

// UplinkMTU returns the MTU of the interface of the host's default route, or 0.
func (h *Host) UplinkMTU() int {
	routes, _ := h.ns.RouteGet([]byte{198, 51, 100, 1}) // no network has this address (RFC 5737)
	for _, r := range routes {
		if link, err := h.ns.LinkByIndex(r.LinkIndex); err == nil {
			return link.Attrs().MTU
		}
	}
	return 0
}

// gatewayMetric leaves the usual metric to Docker, which adds a bridge's default route before it removes the outlet.
const gatewayMetric = 2048

// setGateway6 adds IPv6 to an outlet on runtime.GatewayBridge, or removes it. It leaves Docker's own IPv6 alone.
func (h *Host) setGateway6(t *outlet, on bool, pass func(netip.Addr) error) (err error) {
	own := runtime.GatewayAddress6(t.Addresses[0].Addr())
	gateway := runtime.GatewayAddress6(t.Gateways[0])
	route := &vnl.Route{LinkIndex: t.Index, Dst: netns.Everything(true), Gw: gateway.Addr().AsSlice(), Priority: gatewayMetric}
	had := slices.Contains(t.Addresses, own)
	if on && !had { // without a default route the bridge is internal, or the container routes by itself
		on = len(t.routes) == 1 && len(t.Addresses) == 1
	}
	if on && !had {
		if on, err = h.DockerFilters6(); err != nil {
			return err
		}
	}
	if !on {
		if had { // the link-local address must not outlast the rules either
			err = t.inside.SetSysctl("net/ipv6/conf/"+t.link.Attrs().Name+"/disable_ipv6", "1")
		}
		return errors.Join(err, pass(netip.Addr{}))
	}

	if err := errors.Join(pass(own.Addr()), h.ns.filterBridged6(t.bridge)); err != nil {
		return err
	}
	if err := h.ns.addIPv6(t.bridge, gateway); err != nil || had {
		return err
	}
	if err := t.inside.addIPv6(t.link, own); err != nil {
		return err
	}
	t.Addresses = append(t.Addresses, own)
	t.forgetNeighbours()
	return unless(t.inside.RouteAdd(route), unix.EEXIST)
}

// addIPv6 turns on IPv6 for an interface, and adds an address that is usable at once.
func (s *namespace) addIPv6(link vnl.Link, p netip.Prefix) error {
	name := link.Attrs().Name
	for _, key := range []string{"accept_ra", "accept_dad", "disable_ipv6"} {
		if err := s.SetSysctl("net/ipv6/conf/"+name+"/"+key, "0"); err != nil {
			return fmt.Errorf("turn on IPv6 for %s: %w", name, err)
		}
	}
	if err := s.address(runtime.Step{Op: runtime.AddAddress, Prefix: p}, link); err != nil {
		return fmt.Errorf("add the address %s to %s: %w", p, name, err)
	}
	return nil
}

// filterBridged6 passes the IPv6 packets between a bridge's ports to the packet filter, whatever bridge-nf-call-ip6tables says.
func (s *namespace) filterBridged6(bridge vnl.Link) error {
	msg := nl.NewIfInfomsg(unix.AF_UNSPEC)
	msg.Index = int32(bridge.Attrs().Index)
	info := nl.NewRtAttr(unix.IFLA_LINKINFO, nil)
	info.AddRtAttr(nl.IFLA_INFO_KIND, nl.NonZeroTerminated("bridge"))
	info.AddRtAttr(nl.IFLA_INFO_DATA, nil).AddRtAttr(nl.IFLA_BR_NF_CALL_IP6TABLES, []byte{1})
	req := nl.NewNetlinkRequest(unix.RTM_NEWLINK, unix.NLM_F_ACK)
	req.AddData(msg)
	req.AddData(info)
	return s.Do(func() error {
		_, err := req.Execute(unix.NETLINK_ROUTE, 0)
		return err
	})
}
