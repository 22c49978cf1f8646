package plugin

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
)

// Swarm is a Driver for the networks of a swarm. The swarm's managers choose subnets and addresses (moby/swarmkit, manager/allocator). A
// node has a network only while one of its tasks uses it.
type Swarm interface {
	Driver
	// AllocateNetwork is called on one manager, before any node has the network. Nodes then get the options that it returns. FreeNetwork is
	// called when the network is removed.
	AllocateNetwork(ctx context.Context, n Network) (options map[string]string, err error)
	FreeNetwork(ctx context.Context, id string) error
}

type (
	allocateRequest struct {
		NetworkID          string
		Options            map[string]string
		IPv4Data, IPv6Data []ipamData
	}
	allocateReply struct{ Options map[string]string }
)

// addSwarmRoutes registers the methods that only a Swarm has.
func (s *Server) allocation(mux *http.ServeMux, d Swarm) {
	mux.HandleFunc("POST /NetworkDriver.AllocateNetwork", serve(s, Patience, func(ctx context.Context, r allocateRequest) (allocateReply, error) {
		all, err := subnets(r.IPv4Data, r.IPv6Data)
		if err != nil {
			return allocateReply{}, err
		}
		options, err := d.AllocateNetwork(ctx, Network{ID: r.NetworkID, Options: r.Options, Subnets: all})
		return allocateReply{options}, err
	}))
	mux.HandleFunc("POST /NetworkDriver.FreeNetwork", serve(s, Patience, func(ctx context.Context, r networkRequest) (none, error) {
		return none{}, d.FreeNetwork(ctx, r.NetworkID)
	}))
}

// subnets parses a network's IPv4 and IPv6 subnets.
func subnets(lists ...[]ipamData) ([]Subnet, error) {
	var out []Subnet
	for _, list := range lists {
		for _, d := range list {
			p, err := netip.ParsePrefix(d.Pool)
			if err != nil {
				return nil, fmt.Errorf("invalid subnet %q: %w", d.Pool, err)
			}
			out = append(out, Subnet{Prefix: p, Ours: d.AddressSpace == space})
		}
	}
	return out, nil
}
