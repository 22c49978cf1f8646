package docker

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/plugin"
)

// Wiring keeps endpoints in the registry of ports. Its methods without a comment are those of plugin.Finisher.
type Wiring interface {
	// Lease creates an endpoint's interface, and does all else that may refuse a container. After an error nothing is left. from is nil if
	// its addresses are allocated. container is the name that dockerd has sent, or "".
	Lease(ctx context.Context, r ports.Request, from attach.Source, container string) error
	// HandOver gives dockerd the interface for a namespace. It fails only for a label that cannot be enforced, because Docker may
	// forget the container's network. segment and options describe the network.
	HandOver(ctx context.Context, id, sandbox string, segment uint16, options runtime.NetworkOptions) (plugin.Joined, error)
	ExpectPorts(endpoint string, ports []runtime.PublishedPort)
	Finish(ctx context.Context, endpoint string)
	Leave(ctx context.Context, network, id string) error
	DeleteEndpoint(ctx context.Context, network, id string) error
	// ReportUse tells the catalogue how many containers each network has on this host.
	ReportUse()
	// Alias says which network of the catalogue one of the engine's is; see ports.Networks.
	Alias(engineID, id string)
	// HadByStarting returns the earlier addresses of the container for which dockerd requests an address in a subnet, or nil if in doubt.
	// container is as for Lease. It fails if the container will be started again and can be recognized then.
	HadByStarting(ctx context.Context, container string, subnet netip.Prefix) ([]netip.Prefix, error)
}

// Config holds the dependencies of Nets.
type Config struct {
	Range, Default netip.Prefix // the allocator's range, and the default subnet on the default network
	RangeTaken     bool         // Range is that of a network that this host has joined
	Self           peer.Name
	Subnets        *addresses.Subnets
	Wiring         Wiring
	Catalogue      Catalogue
	Engine         Engine
	Drivers        []string // the names of this driver in the engine, the usual one first
	// Routes returns the destinations of the host's routes, without default routes and those of one interface.
	Routes func(except string) ([]netip.Prefix, error)
	// SetAside keeps the engine from choosing these subnets for networks.
	SetAside func([]netip.Prefix) error
	// Reachable reports whether the engine and the driver reach each other. Otherwise a failed sync is no problem of its own. It may be nil.
	Reachable func() bool
	Store     *store.Store
	Log       *slog.Logger
}

// Nets implements plugin.NamedAllocator and plugin.Finisher.
type Nets struct {
	Wiring
	Synced chan struct{} // closed after the first successful sync

	cfg  Config
	poke chan struct{} // triggers a sync

	stopping  atomic.Bool // Withdraw was called
	restarted atomic.Bool // dockerd may have other pools than those last read
	freed     sync.Map    // when clients removed networks, by name; see replaceTime
	offeredTo sync.Map    // the container's name by netip.Prefix, from RequestAddressFor until CreateEndpoint or ReleaseAddress

	syncing   sync.Mutex                              // serialises changes of the engine's networks
	creating  atomic.Pointer[[]runtime.NetworkSubnet] // the subnets of the network that createInEngine is creating
	shadows   map[string]string                       // see noteShadows; guarded by syncing
	unlisted  map[string]time.Time                    // since when a known network is unlisted; nil before the first sync; guarded by syncing
	first     bool                                    // the first sync is running; guarded by syncing
	steered   bool                                    // Docker's next choices are free on all hosts; guarded by syncing
	poolsRead time.Time                               // guarded by syncing
	pools     []runtime.SubnetPool                    // Docker's; written under syncing and mu
	poolsSet  bool                                    // the administrator has configured them; guarded by syncing

	mu       sync.Mutex
	chosen   map[netip.Prefix]bool // subnets from choose, until their network is in the catalogue
	known    map[string]known      // by the engine's ID
	created  map[string]time.Time  // when clients created the networks that are not known yet
	removing map[string]bool       // networks that remove is removing from the engine
	deleted  map[string]bool       // networks that the engine has deleted but may still list

	gatewayMisfit string // see syncGateway; guarded by mu
}

// networkPrefix begins the keys of known networks in the state file.
const networkPrefix = "engine/network/"

// Open loads the saved networks and returns the driver.
func Open(cfg Config) *Nets {
	n := &Nets{
		Wiring: cfg.Wiring, Synced: make(chan struct{}), cfg: cfg, poke: make(chan struct{}, 1),
		chosen: map[netip.Prefix]bool{}, known: map[string]known{}, created: map[string]time.Time{},
		removing: map[string]bool{}, deleted: map[string]bool{},
	}
	load(cfg.Store, networkPrefix, n.known)
	n.noteLow()
	return n
}

// recallAliases says which networks of the catalogue the saved ones are. It must be called before any loop runs, because other hosts
// exchange any network's frames with a port whose network is not known.
func recallAliases(from *store.Store, to *ports.Networks) {
	store.Load(from, networkPrefix, func(id string, k known) bool {
		to.Alias(id, k.Listed)
		return true
	})
}

// load reads the records under a prefix into a map.
func load[T any](from *store.Store, prefix string, into map[string]T) {
	store.Load(from, prefix, func(id string, v T) bool {
		into[id] = v
		return true
	})
}

// lookup returns a network by the engine's ID. It takes the segment from the catalogue, because another network may have got the saved one
// since the last Sync.
func (n *Nets) lookup(id string) (known, bool) {
	n.mu.Lock()
	k, ok := n.known[id]
	n.mu.Unlock()
	if c := n.cfg.Catalogue.List().Get(k.Listed); c != nil {
		k.Segment = c.Segment
	}
	return k, ok
}
