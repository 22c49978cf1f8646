package cluster

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/peer"
	"weave.example/weave/peer/control"
)

// Several users may run a daemon on one machine, each at the first port that was free. A target without a port means the one that has this
// host's password, or pairs with it. The mesh dials the default port. If that fails, a search tries the other ports, and the transport
// redirects the dials to the one that it finds.

const (
	searchPorts   = 10              // the default port and those after it
	searchConnect = time.Second     // for TCP; a firewall may drop what goes to the other ports
	searchTime    = 5 * time.Second // for a whole search
)

// A search is what has answered at a target.
type search struct {
	target   string
	dialled  string   // the address that the mesh dials; "" unless the other ports were tried
	known    bool     // the target has led to a peer before
	member   string   // the address of a daemon that accepts this host, or ""
	self     string   // the address of this daemon, or ""
	refusing []string // the addresses of daemons with another password
}

// searchAll searches the targets whose dials have failed. The results are sorted by target.
func (s *Secrets) searchAll(ctx context.Context, targets []string) []search {
	ctx, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	v := s.mesh.View.Load()
	results := make([]search, len(targets))
	var searches sync.WaitGroup
	for i, target := range slices.Sorted(slices.Values(targets)) {
		searches.Go(func() { results[i] = s.search(ctx, v, target) })
	}
	searches.Wait()
	return results
}

func (s *Secrets) search(ctx context.Context, v *peer.View, target string) search {
	found := search{target: target}
	var addresses []string
	for _, c := range attemptsAt(v, target, s.port) {
		found.known = found.known || !c.Expected.IsZero()
		switch {
		case c.Reason == "", c.Needless, c.Cause == peer.CauseUnresolved:
		case s.host.Cfg.PortFound && isPortless(target):
			found.dialled = c.Address
			addresses = addressesAt(target, portsToSearch(s.port))
		case c.Cause == peer.CauseWrongPassword:
			addresses = append(addresses, c.Address)
		}
	}
	keys := make([][32]byte, len(addresses))
	errs := make([]error, len(addresses))
	var tries sync.WaitGroup
	for i, address := range addresses {
		tries.Go(func() { keys[i], errs[i] = s.mesh.Transport.Try(ctx, address, searchConnect) })
	}
	tries.Wait()
	for i, address := range addresses {
		switch {
		case keys[i] == v.Self.X25519:
			found.self = address
		case errs[i] == nil:
			found.member = cmp.Or(found.member, address)
		case control.CauseOf(errs[i]) == peer.CauseWrongPassword:
			found.refusing = append(found.refusing, address)
		}
	}
	return found
}

// redial makes the mesh dial what a search has found, and reports whether there is any.
func (s *Secrets) redial(ctx context.Context, found search) bool {
	address := found.member
	if !found.known {
		address = cmp.Or(address, found.self)
	}
	if address == "" {
		return false
	}
	s.pairing.set(found.target, pairState{})
	if found.dialled != "" {
		s.mesh.Transport.Redirect(found.dialled, address)
	}
	return s.mesh.Apply(ctx, peer.Resolved{Target: found.target}) == nil
}

// portsToSearch returns the ports that launch chooses: the default, then our own, then the others.
func portsToSearch(own uint16) []uint16 {
	ports := slices.Compact([]uint16{peer.DefaultPort, own})
	for i := uint16(1); i < searchPorts; i++ {
		if port := peer.DefaultPort + i*config.PortStep; port != own {
			ports = append(ports, port)
		}
	}
	return ports
}

// addressesOf returns the addresses at which the mesh may dial a target. One without a port is dialled at port, at the default, or at both.
func addressesOf(target string, port uint16) []string {
	return addressesAt(target, []uint16{port, peer.DefaultPort})
}

// addressesAt completes a target with each of the ports.
func addressesAt(target string, ports []uint16) (addresses []string) {
	for _, port := range ports {
		if address, err := peer.ParseTarget(target, port); err == nil {
			addresses = append(addresses, address)
		}
	}
	return slices.Compact(addresses)
}

// TargetAt returns the target that is dialled at an address, or else the address.
func TargetAt(v *peer.View, address string) string {
	for _, target := range v.Targets {
		if slices.Contains(addressesOf(target, v.Self.Port), address) {
			return target
		}
	}
	return address
}

func isPortless(target string) bool {
	_, port, err := control.ParseTarget(target, 0)
	return err == nil && port == 0
}
