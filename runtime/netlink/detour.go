package netlink

import (
	"fmt"
	"net/netip"
	"slices"

	"weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/runtime/netlink/netns"
)

// A Detour leads from a container's address in weave's network to the address of its outlet.
type Detour = firewall.Detour

// FindDetours returns a detour for each address that a user's container has in weave's networks, if its outlet has that IP version. path
// is the container's network namespace, and outlet the name of the interface.
func FindDetours(path, outlet string) ([]Detour, error) {
	inside, err := openNamespace(path)
	if err != nil {
		return nil, err
	}
	defer inside.Close()
	links, err := netns.Retry(inside.LinkList)
	if err != nil {
		return nil, fmt.Errorf("list the container's interfaces: %w", err)
	}
	var from, to []netip.Prefix
	for _, link := range links {
		addresses, err := inside.addresses(link)
		switch {
		case err != nil:
			return nil, err
		case link.Attrs().Name == outlet:
			to = addresses
		case link.Type() == "tuntap" && !macOf(link).IsZero():
			from = append(from, addresses...)
		}
	}
	var list []Detour
	for _, p := range from {
		if i := slices.IndexFunc(to, func(o netip.Prefix) bool { return is4(o) == is4(p) }); i >= 0 {
			list = append(list, Detour{From: p.Addr(), To: to[i].Addr()})
		}
	}
	return list, nil
}

// SetDetours replaces the detours in the process's own network namespace, which is that of a user's Podman.
//
// With rootless_port_forwarder="pasta", Podman 6.1 forwards a published port to the address that the network's driver has reported. Its
// namespace has no interface in weave's networks, and would send those packets to the host's default route.
func SetDetours(list []Detour) error {
	own, err := netns.Open(threadNamespace)
	if err != nil {
		return err
	}
	defer own.Close()
	return firewall.SetDetours(own, list)
}
