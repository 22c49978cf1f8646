package netlink

import (
	"net/netip"

	vnl "github.com/vishvananda/netlink"

	"weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/runtime/netlink/netns"
)

// threadNamespace is the path of the calling thread's network namespace.
const threadNamespace = "/proc/thread-self/ns/net"

// LinkAddresses returns the addresses of an interface in the process's namespace, or nil if it is missing.
func LinkAddresses(name string) (list []netip.Prefix) {
	link, err := vnl.LinkByName(name)
	if err != nil {
		return nil
	}
	addresses, _ := netns.Retry(func() ([]vnl.Addr, error) { return vnl.AddrList(link, vnl.FAMILY_ALL) })
	for _, a := range addresses {
		if p, ok := netns.Prefix(a.IPNet); ok {
			list = append(list, p)
		}
	}
	return list
}

// AllowsIPv6 reports whether new interfaces have IPv6, both in the process's namespace and in that at path.
func AllowsIPv6(path string) bool {
	for _, at := range []string{threadNamespace, path} {
		s, err := netns.Open(at)
		if err != nil {
			return false
		}
		disabled, _ := s.Sysctl("net/ipv6/conf/default/disable_ipv6") // missing in a kernel without IPv6
		s.Close()
		if disabled != "0" {
			return false
		}
	}
	return true
}

// RouteBridge makes the process's namespace forward for an engine's bridge, and calls setUp as firewall.Forward does. If gateway6 is
// valid, that includes IPv6, and a bridge that exists already gets this address.
func RouteBridge(bridge string, gateway6 netip.Prefix, scratch string, setUp func() error) error {
	h, err := Open(Config{Namespace: threadNamespace}, nil)
	if err != nil {
		return err
	}
	defer h.Close()
	return firewall.Forward(h.ns.NS, gateway6.IsValid(), scratch, func() error {
		link, err := h.ns.LinkByName(bridge)
		if err == nil && gateway6.IsValid() {
			err = h.ns.addIPv6(link, gateway6)
		}
		if err != nil && !netns.IsGone(err) {
			return err
		}
		return setUp()
	})
}

// RoutesBeside returns the destinations of OtherRoutes, without those of one interface.
func RoutesBeside(link string) (list []netip.Prefix, err error) {
	routes, err := OtherRoutes()
	for _, r := range routes {
		if r.Device != link {
			list = append(list, r.Prefix)
		}
	}
	return list, err
}
