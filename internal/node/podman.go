package node

import (
	"net/netip"

	"weave.example/weave/internal/node/enginenets"
	"weave.example/weave/internal/node/podmannets"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/networks"
)

// openPodman restores the records of Podman's networks.
func (n *node) openPodman() (err error) {
	log := n.log.With("part", "networks")
	n.podman, err = podmannets.Open(podmannets.Config{
		Self: n.memory.Name, Common: enginenets.CommonName, Default: n.cfg.Addresses.DefaultSubnet, Catalogue: n.catalogue, Store: n.store, Log: log,
		Avoid: func() []netip.Prefix {
			list, err := netlink.RoutesInto(netip.MustParsePrefix(networks.DefaultPool))
			if err != nil {
				log.Info("a network's subnet may be where this host's routes lead", "err", err)
			}
			return list
		},
	})
	return err
}
