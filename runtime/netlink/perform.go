package netlink

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	vnl "github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/runtime/netlink/netns"
)

// perform executes steps in order. If one fails or ctx ends, it undoes the earlier ones. inside is the namespace of the steps that name
// one. tolerate, if not nil, may turn a step's error into a warning.
func (h *Host) perform(
	ctx context.Context, steps []runtime.Step, inside *namespace, tolerate func(runtime.Step, error) string,
) ([]string, error) {
	var done []runtime.Step
	var warnings []string
	for _, s := range steps {
		err := ctx.Err()
		if err == nil {
			err = h.step(ctx, s, inside)
		}
		switch {
		case err == nil:
			h.log.Debug("step", "do", s.String())
			done = append(done, s)
			continue
		case ctx.Err() == nil && s.Optional():
			h.log.Debug("step skipped", "do", s.String(), "err", err)
			switch s.Op {
			case runtime.FilterMulticast:
				warnings = append(warnings, unfiltered(s, err))
			case runtime.RouteQueries:
				warnings = append(warnings, fmt.Sprintf("the route of %s for DNS queries was not changed: %v", s.Namespace, err))
			case runtime.AddSite, runtime.RemoveSite:
				if !noIPv6(err) { // the address has had its warning
					warnings = append(warnings, fmt.Sprintf("the route to the site %s via %s was not changed: %v", s.Prefix, s.Value, err))
				}
			}
			continue
		case ctx.Err() == nil && tolerate != nil:
			if w := tolerate(s, err); w != "" {
				warnings = append(warnings, w)
				continue
			}
		}
		return nil, errors.Join(fmt.Errorf("%s: %w", s, err), h.undo(done, inside))
	}
	return warnings, nil
}

// unfiltered returns the warning for a multicast filter that could not be changed.
func unfiltered(s runtime.Step, err error) string {
	if s.Value == (runtime.Filter{}).String() {
		return fmt.Sprintf("the nftables table weave of %s could not be removed: %v", s.Namespace, err)
	}
	return fmt.Sprintf("multicast of other subnets can reach %s: nf_tables of the kernel is needed to keep it out (%v)", s.Namespace, err)
}

// undo reverts the steps in done. It continues after errors, to leave as little behind as possible.
func (h *Host) undo(done []runtime.Step, inside *namespace) error {
	var errs []error
	for _, s := range runtime.Undo(done) {
		if err := h.step(context.Background(), s, inside); err != nil {
			errs = append(errs, fmt.Errorf("undo: %s: %w", s, err))
			continue
		}
		h.log.Debug("step undone", "do", s.String())
	}
	return errors.Join(errs...)
}

func (h *Host) step(ctx context.Context, s runtime.Step, inside *namespace) error {
	at := h.ns
	if !s.Namespace.IsZero() {
		at = inside
	}
	switch s.Op {
	case runtime.CreateBridge:
		return h.createBridge(s)
	case runtime.CreateVeth:
		return h.createVeth(s, inside)
	case runtime.DeleteBridge, runtime.DeleteVeth:
		return h.ns.DeleteLink(s.Link)
	case runtime.Tune:
		return at.SetSysctl(strings.ReplaceAll(s.Key, "%", s.Link), s.Value)
	case runtime.FilterMulticast:
		want, err := runtime.ParseFilter(s.Value)
		if err != nil {
			return err
		}
		return firewall.SetFilter(at.NS, at.inner, at.mtu, want)
	case runtime.RouteQueries:
		return at.routeQueries(s.Value == "on")
	}
	link, err := at.LinkByName(s.Link)
	if err != nil {
		return err
	}
	switch s.Op {
	case runtime.AddAddress, runtime.RemoveAddress:
		return at.address(s, link)
	case runtime.SetPreferred:
		return at.setPreferred(s.Prefix, link, s.Value == "on")
	case runtime.AddRoute, runtime.RemoveRoute:
		return at.route(s, link)
	case runtime.AddSite, runtime.RemoveSite:
		return at.site(s, link)
	case runtime.Announce:
		return h.announce(ctx, s, link, at)
	case runtime.JoinBridge:
		return h.join(s, link)
	case runtime.OpenPort:
		return at.SetPort(link.Attrs().Index, openPort...)
	case runtime.Isolate:
		return at.SetPort(link.Attrs().Index, uplinkPort...)
	case runtime.SetMAC:
		mac, err := net.ParseMAC(s.Value)
		if err != nil {
			return err
		}
		return at.LinkSetHardwareAddr(link, mac)
	case runtime.SetMTU:
		mtu, err := strconv.Atoi(s.Value)
		if err != nil {
			return err
		}
		return at.LinkSetMTU(link, mtu)
	case runtime.SetHairpin:
		return at.LinkSetHairpin(link, s.Value == "on")
	case runtime.SetUp:
		if s.Value == "on" {
			return at.LinkSetUp(link)
		}
		return at.LinkSetDown(link)
	}
	return fmt.Errorf("unknown step %v", s.Op)
}

var (
	// uplinkPort are the flags of the TAP's port.
	uplinkPort = []netns.PortFlag{
		{Attr: nl.IFLA_BRPORT_ISOLATED, Value: 1}, {Attr: nl.IFLA_BRPORT_MULTICAST_ROUTER, Value: netns.RouterAlways},
	}
	// openPort are the flags of a new port, without hairpin.
	openPort = []netns.PortFlag{
		{Attr: nl.IFLA_BRPORT_ISOLATED, Value: 0},
		{Attr: nl.IFLA_BRPORT_LEARNING, Value: 1},
		{Attr: nl.IFLA_BRPORT_UNICAST_FLOOD, Value: 1},
		{Attr: nl.IFLA_BRPORT_BCAST_FLOOD, Value: 1},
		{Attr: nl.IFLA_BRPORT_MCAST_FLOOD, Value: 1},
	}
)

func (h *Host) createBridge(s runtime.Step) error {
	b := &vnl.Bridge{LinkAttrs: vnl.NewLinkAttrs()}
	b.Name, b.MTU = s.Link, s.MTU
	if !s.MAC.IsZero() {
		b.HardwareAddr = s.MAC[:]
	}
	if err := h.ns.LinkAdd(b); err != nil {
		return err
	}
	// An MTU set after creation stays; otherwise the bridge would follow the smallest of its ports.
	if err := h.ns.LinkSetMTU(b, s.MTU); err != nil {
		return errors.Join(err, h.ns.DeleteLink(s.Link))
	}
	return nil
}

// createVeth creates the inner end directly in its namespace, so that it never appears on the host.
func (h *Host) createVeth(s runtime.Step, inside *namespace) error {
	a := vnl.NewLinkAttrs()
	a.Name, a.MTU = s.Link, s.MTU
	v := vnl.NewVeth(a)
	v.PeerName, v.PeerMTU = s.Peer, uint32(s.MTU)
	v.PeerNamespace = vnl.NsFd(inside.FD())
	if !s.MAC.IsZero() {
		v.PeerHardwareAddr = s.MAC[:]
	}
	if err := h.ns.LinkAdd(v); err != nil {
		return err
	}
	h.fitSuperFrames(inside, s.Peer, s.MTU)
	return nil
}

func (h *Host) join(s runtime.Step, link vnl.Link) error {
	if s.Value == "" {
		return h.ns.LinkSetNoMaster(link)
	}
	bridge, err := h.ns.LinkByName(s.Value)
	if err != nil {
		return err
	}
	return h.ns.LinkSetMaster(link, bridge)
}

// address adds or removes an address. IPv6 addresses skip duplicate address detection, because the allocator guarantees uniqueness.
func (s *namespace) address(step runtime.Step, link vnl.Link) error {
	a := &vnl.Addr{IPNet: netns.IPNet(step.Prefix)}
	if step.Op == runtime.RemoveAddress {
		return unless(s.AddrDel(link, a), unix.EADDRNOTAVAIL) // it went with another address, or when the interface went down
	}
	if step.Value == runtime.Deprecated {
		return s.setPreferred(step.Prefix, link, false)
	}
	if step.Prefix.Addr().Is6() {
		a.Flags = unix.IFA_F_NODAD
	}
	return unless(s.AddrAdd(link, a), unix.EEXIST)
}

// unless returns err, or nil if it is the harmless one.
func unless(err error, harmless unix.Errno) error {
	if errors.Is(err, harmless) {
		return nil
	}
	return err
}

// setPreferred sets an address's preferred lifetime to infinite or to zero. It adds the address if it is missing.
func (s *namespace) setPreferred(p netip.Prefix, link vnl.Link, on bool) error {
	forever := uint32(math.MaxUint32)
	a := &vnl.Addr{IPNet: netns.IPNet(p), ValidLft: int(forever)}
	if p.Addr().Is6() {
		a.Flags = unix.IFA_F_NODAD
	}
	if on {
		a.PreferedLft = a.ValidLft
	}
	return s.AddrReplace(link, a)
}

func (s *namespace) route(step runtime.Step, link vnl.Link) error {
	r := &vnl.Route{LinkIndex: link.Attrs().Index, Dst: netns.IPNet(step.Prefix), Scope: vnl.SCOPE_LINK}
	if step.Op == runtime.RemoveRoute {
		return unless(s.RouteDel(r), unix.ESRCH)
	}
	if step.Link == runtime.Inner {
		if err := s.RouteAdd(r); !errors.Is(err, unix.EEXIST) {
			return err
		}
	}
	// Each interface gets the route with its own metric. Metric 0 is left to Docker, which fails if its route exists.
	r.Priority = link.Attrs().Index
	return s.RouteAdd(r)
}

// announce announces an address once the bridge forwards for the port. That happens only after the kernel has noticed that both ends are
// up.
func (h *Host) announce(ctx context.Context, s runtime.Step, link vnl.Link, at *namespace) error {
	if !h.direct {
		if err := h.awaitForwarding(ctx, at.port); err != nil {
			return err
		}
	}
	return at.Send(link.Attrs().Index, runtime.Announcement(macOf(link), s.Prefix.Addr()))
}

func (h *Host) awaitForwarding(ctx context.Context, port string) error {
	const timeout, pause = 500 * time.Millisecond, 2 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		link, err := h.ns.LinkByName(port)
		if err != nil {
			return err
		}
		if state := link.Attrs().OperState; state == vnl.OperUp || state == vnl.OperDormant { // see runtime.PolicyRefusal
			return nil
		}
		if !wait.Sleep(ctx, pause) {
			return fmt.Errorf("%s is not operational (%v)", port, link.Attrs().OperState)
		}
	}
}
