package docker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"

	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/runtime/plugin"
)

const (
	// optionSegment tells nodes which segment the manager got for a network. A node may have to start tasks before the catalogue has
	// reached it.
	optionSegment = "works.weave.segment"
	// optionFault tells nodes why a network cannot be used. Docker cannot return that error to the network's creator, so it is reported
	// when a task starts.
	optionFault = "works.weave.fault"
)

// Key prefixes in the state file.
const (
	swarmNetworkPrefix = "swarm/network/"
	swarmFreedPrefix   = "swarm/freed/"
)

// Swarm implements plugin.Swarm, for networks whose subnets and addresses a swarm's managers choose. A network's name in the catalogue is
// its ID in the swarm, which is the same on all nodes.
//
//	manager: AllocateNetwork ─► Catalogue.Create: a segment ─► the swarm's state ─► CreateNetwork on a node with the first task there
//	manager: FreeNetwork ─► Catalogue.Remove                                        DeleteNetwork after the last one
type Swarm struct {
	Wiring
	Joined chan struct{} // signalled when a container gets an interface

	cfg  SwarmConfig
	poke chan struct{} // wakes Run

	mu       sync.Mutex
	networks map[string]swarmNetwork // on this node
	freed    map[string]bool         // freed by a manager, but still in the catalogue
}

// swarmNetwork is a network on this node. It is saved as JSON.
type swarmNetwork struct {
	Segment uint16
	Options runtime.NetworkOptions
	Fault   string // why it cannot be used, or ""
}

// SwarmConfig holds the dependencies of Swarm.
type SwarmConfig struct {
	Catalogue Catalogue // its Create must mark networks as a swarm's
	Wiring    Wiring
	Store     *store.Store
	Log       *slog.Logger
	Faulted   func() // is called when a network gets a fault; may be nil
}

// OpenSwarm loads the saved networks and returns the driver.
func OpenSwarm(cfg SwarmConfig) *Swarm {
	s := &Swarm{Wiring: cfg.Wiring, Joined: make(chan struct{}, 1), cfg: cfg, poke: make(chan struct{}, 1), networks: map[string]swarmNetwork{}, freed: map[string]bool{}}
	load(cfg.Store, swarmFreedPrefix, s.freed)
	load(cfg.Store, swarmNetworkPrefix, s.networks)
	return s
}

// Run removes freed networks from the catalogue once their last containers have gone.
func (s *Swarm) Run(ctx context.Context) error {
	changed, stop := s.cfg.Catalogue.Watch()
	defer stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-s.poke:
		}
		s.removeFreed(ctx)
	}
}

func (s *Swarm) removeFreed(ctx context.Context) {
	s.ReportUse() // a task may start before its network is in the catalogue
	s.mu.Lock()
	freed := maps.Clone(s.freed)
	s.mu.Unlock()
	for _, c := range s.cfg.Catalogue.List() {
		if c.Swarm() && freed[c.Name] && s.cfg.Catalogue.Remove(ctx, c.ID) != nil {
			delete(freed, c.Name) // it still has containers
		}
	}
	for id := range freed {
		s.cfg.Store.Keep(store.Save{Key: swarmFreedPrefix + id})
		s.mu.Lock()
		delete(s.freed, id)
		s.mu.Unlock()
	}
}

// AllocateNetwork implements plugin.Swarm. A new leader asks again for all networks.
func (s *Swarm) AllocateNetwork(ctx context.Context, n plugin.Network) (map[string]string, error) {
	out := map[string]string{}
	maps.Copy(out, n.Options)
	delete(out, optionFault)
	c, err := s.allocate(ctx, n)
	if ctx.Err() != nil { // the swarm retries
		return nil, ctx.Err()
	}
	if err != nil {
		s.cfg.Log.Warn("a network of the swarm cannot be used", "network", n.ID, "err", err)
		out[optionFault] = err.Error()
		if s.cfg.Faulted != nil {
			s.cfg.Faulted()
		}
		return out, nil
	}
	out[optionSegment] = strconv.Itoa(int(c.Segment))
	return out, nil
}

func (s *Swarm) allocate(ctx context.Context, n plugin.Network) (networks.Network, error) {
	if runtime.IsShared(n.Options) {
		return networks.Network{}, fmt.Errorf("a swarm allocates addresses itself, so its networks cannot share the default network: create it again without --opt %s", runtime.OptionShared)
	}
	_, exists := n.Options[optionSegment] // a new leader asks again, with the options that the last one returned
	exists = exists || slices.ContainsFunc(s.cfg.Catalogue.List(), func(c networks.Network) bool { return c.Swarm() && c.Name == n.ID })
	asked := described(n)
	asked.Options = maps.Clone(n.Options)
	delete(asked.Options, optionSegment)
	delete(asked.Options, optionFault)
	if err := runtime.CheckNewNetwork(asked); err != nil && !exists {
		return networks.Network{}, err
	}
	if why := runtime.IgnoredOptions(asked.Options, n.IPv6); len(why) > 0 {
		s.cfg.Log.Warn("options of a network have no effect", "network", n.ID, "why", strings.Join(why, "; "))
	}
	wanted := runtime.EngineNetwork{Name: n.ID, Subnets: asked.Subnets}
	c, err := s.cfg.Catalogue.Create(ctx, wanted)
	if err != nil && s.clear(ctx, wanted) {
		c, err = s.cfg.Catalogue.Create(ctx, wanted)
	}
	if err != nil {
		return c, fmt.Errorf("%w; create it again with another --subnet", err)
	}
	return c, nil
}

// clear removes swarm networks that overlap wanted, and reports whether it removed any. A swarm never allocates a subnet twice, so their
// FreeNetwork call was missed. Networks with containers stay.
func (s *Swarm) clear(ctx context.Context, wanted runtime.EngineNetwork) (cleared bool) {
	for _, c := range s.cfg.Catalogue.List() {
		if c.Swarm() && c.Name != wanted.Name && overlapping(c.ForEngine(), wanted) && s.cfg.Catalogue.Remove(ctx, c.ID) == nil {
			cleared = true
		}
	}
	return cleared
}

func overlapping(a, b runtime.EngineNetwork) bool {
	for _, x := range a.Subnets {
		for _, y := range b.Subnets {
			if x.Prefix.Overlaps(y.Prefix) {
				return true
			}
		}
	}
	return false
}

// FreeNetwork implements plugin.Swarm. The network may still have containers that are stopping.
func (s *Swarm) FreeNetwork(_ context.Context, id string) error {
	s.cfg.Store.Keep(store.Save{Key: swarmFreedPrefix + id, Value: []byte("true")})
	s.mu.Lock()
	s.freed[id] = true
	s.mu.Unlock()
	queue.Wake(s.poke)
	return nil
}

// CreateNetwork implements plugin.Driver. It is called when the first task comes to this node. Faults are reported later, by
// CreateEndpoint, because Docker hides the errors of CreateNetwork.
func (s *Swarm) CreateNetwork(_ context.Context, n plugin.Network) error {
	segment, _ := strconv.ParseUint(n.Options[optionSegment], 10, 16)
	options, _ := runtime.ParseNetworkOptions(n.Options, n.IPv6)      // the manager has checked them
	if err := runtime.CheckClosingOptions(described(n)); err != nil { // managers do not see the options of --config-from
		s.cfg.Log.Warn("a network of the swarm is more open than its options say", "network", n.ID, "err", err)
	}
	here := swarmNetwork{uint16(segment), options, n.Options[optionFault]}
	for _, c := range s.cfg.Catalogue.List() {
		if c.Swarm() && c.Name == n.ID {
			here = swarmNetwork{c.Segment, options, c.Fault}
		}
	}
	if here.Segment == 0 && here.Fault == "" {
		here.Fault = "the swarm's managers have no segment for this network: weave's plugin must run on them, too"
	}
	s.cfg.Store.KeepJSON(swarmNetworkPrefix+n.ID, here)
	s.mu.Lock()
	s.networks[n.ID] = here
	s.mu.Unlock()
	return nil
}

// DeleteNetwork implements plugin.Driver. It is called when the last task has left this node.
func (s *Swarm) DeleteNetwork(_ context.Context, id string) error {
	s.cfg.Store.Keep(store.Save{Key: swarmNetworkPrefix + id})
	s.mu.Lock()
	delete(s.networks, id)
	s.mu.Unlock()
	return nil
}

// network returns a network on this node.
func (s *Swarm) network(id string) (swarmNetwork, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, known := s.networks[id]
	return n, known
}

// CreateEndpoint implements plugin.Driver.
func (s *Swarm) CreateEndpoint(ctx context.Context, e plugin.Endpoint) (runtime.MAC, error) {
	if _, known := s.network(e.Network); !known { // it was created while no daemon ran, or the state was lost
		_ = s.CreateNetwork(ctx, plugin.Network{ID: e.Network})
	}
	n, _ := s.network(e.Network)
	if n.Fault != "" {
		return e.MAC, errors.New(n.Fault)
	}
	if e.MAC.IsZero() {
		e.MAC = ports.NewMAC()
	}
	endpoint := ports.Endpoint{Driver: ports.Swarm, ID: e.ID, Network: e.Network, Addresses: e.Addresses, Interface: e.Interface}
	return e.MAC, s.Lease(ctx, ports.Request{Endpoint: endpoint, MAC: e.MAC, Segment: n.Segment, Options: n.Options}, nil, "")
}

// Join implements plugin.Driver.
func (s *Swarm) Join(ctx context.Context, network, id, sandbox string) (plugin.Joined, error) {
	n, known := s.network(network)
	if !known || n.Fault != "" { // it has no segment, and must not get an interface in the default network
		return plugin.Joined{}, nil
	}
	defer queue.Wake(s.Joined)
	return s.HandOver(ctx, id, sandbox, n.Segment, n.Options)
}

var errAddresses = errors.New("a swarm's managers allocate the addresses of its networks: leave out --ipam-driver")

// RequestPool implements plugin.Driver. It fails, like the other IPAM methods, because the managers allocate addresses.
func (s *Swarm) RequestPool(context.Context, plugin.PoolRequest) (plugin.Pool, error) {
	return plugin.Pool{}, errAddresses
}

// ReleasePool implements plugin.Driver.
func (s *Swarm) ReleasePool(context.Context, string) error { return errAddresses }

// RequestAddress implements plugin.Driver.
func (s *Swarm) RequestAddress(context.Context, string, netip.Addr) (netip.Prefix, error) {
	return netip.Prefix{}, errAddresses
}

// ReleaseAddress implements plugin.Driver.
func (s *Swarm) ReleaseAddress(context.Context, string, netip.Addr) error { return errAddresses }
