package migrate

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/access"
)

// A report is the part of the router's report that a migration needs.
type report struct {
	Ready   bool
	Version string
	Router  struct {
		Name, NickName, Interface string
		Port                      int
		Encryption                bool
		Targets                   []string
		Peers                     []api.Peer `json:",omitempty"`
	}
	IPAM *ringReport // nil if it allocates no addresses
	DNS  *api.DNS    // nil if it serves no names
}

type ringReport struct {
	Range         netip.Prefix
	DefaultSubnet netip.Prefix `json:",omitzero"`
	Entries       []api.IPAMEntry
}

// A snapshot is what a host's router knows.
type snapshot struct {
	report
	Others      []hostAt // the other hosts that it reaches
	Allocations []allocation
	Names       []entry        // that this host has registered
	Masqueraded []netip.Prefix // the exposed subnets, except those of --without-masquerade
	Saved       bool           `json:",omitempty"` // it stems from the file of a router that cannot run, and so lacks Others and Names
}

// An allocation is an address with its owner ID.
type allocation struct {
	Owner   string
	Address netip.Prefix
}

// anonymous reports whether the address is its own owner, as those of Docker's networks are.
func (a allocation) anonymous() bool { return a.Owner == a.Address.Addr().String() }

// A hostAt is another host with an address of it. A target lacks the name, and an owner in the ring the address.
type hostAt struct {
	Name, Nickname string
	Addr           netip.Addr
}

func (h hostAt) known() bool { return h != hostAt{} }

// takeSnapshot asks a running router.
func takeSnapshot(ctx context.Context, r router) (s snapshot, err error) {
	if s.report, err = r.report(ctx); err != nil {
		return s, err
	}
	s.Others, s.Router.Peers = otherHosts(s.Router.Name, s.Router.Peers), nil
	if s.DNS != nil {
		s.Names, s.DNS.Entries = namesOf(s.Router.Name, liveEntries(s.DNS.Entries)), nil
	}
	if s.IPAM != nil {
		if s.Allocations, err = r.allocations(ctx); err != nil {
			return s, err
		}
	}
	return s.complete()
}

// complete adds what the kernel knows, and checks the ring.
func (s snapshot) complete() (_ snapshot, err error) {
	if s.Masqueraded, err = masqueradedSubnets(); err != nil {
		return s, fmt.Errorf("read Weave Net's firewall rules: %w", err)
	}
	for _, p := range s.addressesOf(access.OwnerID) {
		if !launch.HasAddress(p.Addr()) { // a reboot has removed it with its rules
			s.Masqueraded = append(s.Masqueraded, p.Masked())
		}
	}
	_, err = s.ring()
	return s, err
}

// otherHosts returns the peers besides self, sorted by name. It prefers the addresses at which self sees them.
func otherHosts(self string, peers []api.Peer) (all []hostAt) {
	addrs := map[string]netip.Addr{}
	for _, p := range peers {
		for _, c := range p.Connections {
			if at, err := netip.ParseAddrPort(c.Address); err == nil && (p.Name == self || !addrs[c.Name].IsValid()) {
				addrs[c.Name] = at.Addr()
			}
		}
	}
	for _, p := range peers {
		if p.Name != self && addrs[p.Name].IsValid() {
			all = append(all, hostAt{p.Name, p.NickName, addrs[p.Name]})
		}
	}
	slices.SortFunc(all, func(a, b hostAt) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// addressesOf returns the allocations of an owner ID.
func (s snapshot) addressesOf(owner string) (list []netip.Prefix) {
	for _, a := range s.Allocations {
		if a.Owner == owner {
			list = append(list, a.Address)
		}
	}
	return list
}

// exposed returns the host's own addresses.
func (s snapshot) exposed(all stations) []netip.Prefix {
	if list := s.allocated(all.exposed()); len(list) > 0 {
		return list
	}
	return s.addressesOf(access.OwnerID) // the host may have rebooted
}

// allocated returns those of an interface's addresses that Weave Net has put there. Another one may be a virtual address that moves
// between containers, so weave must not restore it. An interface without a known address was attached after the snapshot.
func (s snapshot) allocated(list []netip.Prefix) []netip.Prefix {
	known := slices.DeleteFunc(slices.Clone(list), func(p netip.Prefix) bool {
		return !slices.ContainsFunc(s.Allocations, func(a allocation) bool { return a.Address.Addr() == p.Addr() })
	})
	if len(known) == 0 {
		return list
	}
	return known
}
