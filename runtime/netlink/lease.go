package netlink

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"strings"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/runtime/netlink/netns"
)

// Lease creates a veth pair for an engine that moves the free end into a container itself. That end is in the host's namespace, down and
// without addresses. An existing pair whose free end has not been moved is kept.
func (h *Host) Lease(ctx context.Context, l runtime.Lease) (free string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.needBridge(); err != nil {
		return "", err
	}
	host := h.hostNS()
	free, port := l.Names()
	leased := runtime.Attachment{Target: runtime.Target{Text: port, Port: port}, MAC: l.MAC, MTU: l.MTU, Addresses: l.Addresses, Guarded: l.Guarded}
	warnings, restore := h.GuardAttached(leased, runtime.Seen{})
	for _, w := range append(warnings, leased.MTUWarnings(h.MTU())...) {
		h.log.Warn(w, "endpoint", l.ID)
	}
	if host.HasLink(free) && h.ns.HasLink(port) {
		return free, nil
	}
	if err = h.ns.DeleteLink(port); err == nil {
		_, err = h.perform(ctx, runtime.PlanLease(l, h.cfg.Bridge, h.MTU(), host.ID), host, nil)
	}
	if err != nil {
		restore()
		return "", fmt.Errorf("lease an interface: %w", err)
	}
	h.NoteAddresses(l.Addresses)
	if l.Cached {
		h.cacheFlows(port, l.MAC)
	}
	return free, nil
}

// hostNS returns the namespace that holds the free ends of leases.
func (h *Host) hostNS() *namespace {
	if h.parent != nil {
		return h.parent.ns
	}
	return h.ns
}

// isFree reports whether a port is leased, and its other end is in no container.
func (h *Host) isFree(port string) bool {
	free := runtime.FreeName(port)
	return free != "" && h.hostNS().HasLink(free)
}

// HasLink reports whether the process's network namespace has an interface with this name. Unlike netlink it takes no kernel lock, so
// polling it does not slow down the engine that the caller waits for.
func HasLink(name string) bool {
	r, err := unix.NewIfreq(name)
	if err != nil {
		return false
	}
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	return unix.IoctlIfreq(fd, unix.SIOCGIFINDEX, r) == nil
}

// AnnounceIn announces the addresses of the interface with this MAC address in a target's namespace.
func (h *Host) AnnounceIn(t runtime.Target, mac runtime.MAC) error {
	inside, err := h.enter(t)
	if err != nil {
		return err
	}
	defer inside.Close()
	links, err := inside.LinkList()
	if err != nil {
		return err
	}
	for _, l := range links {
		if !bytes.Equal(l.Attrs().HardwareAddr, mac[:]) {
			continue
		}
		addresses, err := inside.AddrList(l, vnl.FAMILY_ALL)
		for _, a := range addresses {
			if at, ok := netip.AddrFromSlice(a.IP); ok && a.Scope == int(vnl.SCOPE_UNIVERSE) {
				err = errors.Join(err, inside.Send(l.Attrs().Index, runtime.Announcement(mac, at.Unmap())))
			}
		}
		return err
	}
	return nil
}

// RenewLinkLocal replaces the link-local address derived from an interface's old MAC address, if it has that address. The kernel keeps it,
// but the guard passes only the one derived from the new MAC address.
func (h *Host) RenewLinkLocal(t runtime.Target, was, now runtime.MAC) error {
	inside, err := h.enter(t)
	if err != nil {
		return err
	}
	defer inside.Close()
	link, err := inside.LinkByName(t.Link)
	if err != nil {
		return err
	}
	of := func(mac runtime.MAC) *vnl.Addr {
		return &vnl.Addr{IPNet: netns.IPNet(netip.PrefixFrom(runtime.LinkLocal(mac), 64)), Flags: unix.IFA_F_NODAD}
	}
	if inside.AddrDel(link, of(was)) != nil {
		return nil
	}
	return inside.AddrReplace(link, of(now))
}

// RemovePort removes a veth pair by the name of its bridge port. A missing port is not an error.
func (h *Host) RemovePort(port string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	err := h.ns.DeleteLink(port)
	if err == nil {
		h.GuardDetached(runtime.Target{Port: port}, nil)
	}
	return err
}

// LeaseRoutes returns the routes that an engine adds to a leased interface, in their order.
func (h *Host) LeaseRoutes(multicast bool) []netip.Prefix {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.leaseRoutes(multicast)
}

func (h *Host) leaseRoutes(multicast bool) (routes []netip.Prefix) {
	if multicast {
		routes = append(routes, runtime.Multicast())
	}
	if h.service.IsValid() {
		routes = append(routes, runtime.ServiceRange())
	}
	return routes
}

// Moved returns the name that an engine has given to a leased interface in a namespace, and restores the sysctls that the move has reset.
// It returns "" while the engine is still configuring the interface. routed says that the engine also adds LeaseRoutes.
func (h *Host) Moved(ctx context.Context, t runtime.Target, port string, routed bool) (string, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	outer, err := h.ns.LinkByName(port)
	if netns.IsGone(err) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	inside, err := h.enter(t)
	if err != nil {
		return "", err
	}
	defer inside.Close()
	inner, err := inside.LinkByIndex(outer.Attrs().ParentIndex)
	if netns.IsGone(err) || err == nil && inner.Attrs().ParentIndex != outer.Attrs().Index {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	// A change would disturb the engine until the interface has its name, is up, and has its last route.
	if strings.HasPrefix(inner.Attrs().Name, runtime.HostPrefix) || !netns.IsUp(inner.Attrs()) {
		return "", nil
	}
	if routed {
		all := h.leaseRoutes(true)
		if routes, _, err := inside.routesBy(inner); !slices.Contains(routes, all[len(all)-1]) {
			return "", err
		}
	}
	t.Link = inner.Attrs().Name
	_, err = h.perform(ctx, runtime.PlanTuning(t), inside, nil)
	return t.Link, err
}

// KeepApart stops the containers on a bridge from reaching each other, either across the bridge or through the host, and other networks
// from connecting to them. They still reach the host, other networks and published ports. path is a container's namespace and inner its
// interface. bridge is in the process's own namespace.
func KeepApart(path, inner, bridge string) error {
	s, err := netns.Open(path)
	if err != nil {
		return err
	}
	defer s.Close()
	link, err := s.LinkByName(inner)
	if err != nil {
		return fmt.Errorf("find %s in the container: %w", inner, err)
	}
	port, err := vnl.LinkByIndex(link.Attrs().ParentIndex)
	if err != nil {
		return fmt.Errorf("find the other end of %s: %w", inner, err)
	}
	if err := vnl.LinkSetIsolated(port, true); err != nil {
		return fmt.Errorf("isolate %s: %w", port.Attrs().Name, err)
	}
	return firewall.SetApart(bridge, true)
}

// ForgetApart removes the rule of KeepApart once the bridge is gone.
func ForgetApart(bridge string) error {
	if HasLink(bridge) { // in rootless Podman's namespace, /sys shows the host's interfaces
		return nil
	}
	return firewall.SetApart(bridge, false)
}

// RemoveLink removes an interface from the network namespace at path. A missing interface or namespace is not an error.
func RemoveLink(path, name string) error {
	s, err := netns.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer s.Close()
	return s.DeleteLink(name)
}
