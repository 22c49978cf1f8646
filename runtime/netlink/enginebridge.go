package netlink

import (
	"errors"
	"fmt"
	"net/netip"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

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

// RouteIPv6 makes the process's namespace forward IPv6, without losing the routes of router advertisements. If an engine's bridge exists
// already, it gets the address gateway.
func RouteIPv6(bridge string, gateway netip.Prefix) error {
	s, err := netns.Open(threadNamespace)
	if err != nil {
		return err
	}
	defer s.Close()
	const forwarding = "net/ipv6/conf/all/forwarding"
	if on, _ := s.Sysctl(forwarding); on != "1" {
		if err := keepAcceptingRA(s); err != nil {
			return fmt.Errorf("keep accepting router advertisements: %w", err)
		}
		if err := s.SetSysctl(forwarding, "1"); err != nil {
			return fmt.Errorf("enable IPv6 forwarding: %w", err)
		}
	}
	link, err := s.LinkByName(bridge)
	if netns.IsGone(err) {
		return nil
	}
	if err == nil {
		address := &vnl.Addr{IPNet: netns.IPNet(gateway), Flags: unix.IFA_F_NODAD}
		err = errors.Join(s.SetSysctl("net/ipv6/conf/"+bridge+"/accept_ra", "0"), s.AddrReplace(link, address))
	}
	if err != nil {
		return fmt.Errorf("give %s the address %s: %w", bridge, gateway, err)
	}
	return nil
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
