package enginenets

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/ipam"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/plugin"
)

// CommonName is the network that engines have on every host without anybody making it, on the common Ethernet.
const CommonName = "weave"

// Addresses gives out addresses that nobody else on the network has.
type Addresses interface {
	AllocateFor(ctx context.Context, ident string, subnet netip.Prefix, container bool) (netip.Prefix, error)
	ClaimFor(ctx context.Context, ident string, cidr netip.Prefix, assume, container bool) error
	Free(ctx context.Context, ident string, a netip.Addr) error
	Holdings(ctx context.Context) ([]ipam.Holding, error)
	Owner(a netip.Addr) (self, away bool)
}

// Wiring keeps endpoints in the registry of ports. Its Leave and DeleteEndpoint are those of plugin.Driver.
type Wiring interface {
	Reserve(e ports.Endpoint, mac runtime.MAC) error
	// Lend gives a reserved endpoint its interface in a segment, as the network's options describe it.
	Lend(ctx context.Context, id, sandbox string, segment uint16, options runtime.NetworkOptions) (plugin.Joined, error)
	Leave(ctx context.Context, network, id string) error
	DeleteEndpoint(ctx context.Context, network, id string) error
	// ReportUse reports to the catalogue how many containers each network has on this host.
	ReportUse()
}

// Config is what Nets is made of.
type Config struct {
	Range, Default netip.Prefix // that addresses are of; the subnet of networks on the common Ethernet
	Subnets        *Subnets
	Wiring         Wiring
	Catalogue      Catalogue
	Engine         Engine   // nil: there is none, and only its driver is served
	Drivers        []string // what the engine knows us by, the usual one first
	Local          string   // the network that every host has by itself, on the common Ethernet
	// Overlap names a route of the host that leads into a subnet, "" if there is none.
	Overlap func(netip.Prefix) string
	// SetAside keeps the engine from choosing these subnets for networks.
	SetAside func([]netip.Prefix) error
	Store    *store.Store
	Log      *slog.Logger
}

// Nets implements plugin.Driver.
type Nets struct {
	Wiring
	Synced chan struct{} // closed when the engine has had all networks for the first time

	cfg  Config
	poke chan struct{} // has sync look at once

	comparing sync.Mutex                   // one change of the engine's networks at a time
	making    atomic.Pointer[netip.Prefix] // the subnet of the network that make is creating in the engine
	hides     map[string]bool              // names of common networks that the engine has others of; comparing guards it
	unlisted  map[string]time.Time         // since when the engine does not list a known network; nil until the first list; the same

	mu       sync.Mutex
	chosen   map[netip.Prefix]bool // subnets that we chose, until their network is in the catalogue
	known    map[string]known      // networks by the engine's id
	removing map[string]bool       // networks that we take from the engine ourselves
	deleted  map[string]bool       // networks that the engine has deleted, and may still list
}

// networkPrefix begins the keys of known networks in the state file.
const networkPrefix = "engine/network/"

// Open takes up the networks that there were.
func Open(cfg Config) (*Nets, error) {
	n := &Nets{
		Wiring: cfg.Wiring, Synced: make(chan struct{}), cfg: cfg, poke: make(chan struct{}, 1),
		chosen: map[netip.Prefix]bool{}, known: map[string]known{}, removing: map[string]bool{}, deleted: map[string]bool{}, hides: map[string]bool{},
	}
	return n, recall(cfg.Store, networkPrefix, n.known)
}

// recall reads the records under a prefix.
func recall[T any](from *store.Store, prefix string, into map[string]T) error {
	return store.Load(from, prefix, func(id string, v T) bool {
		into[id] = v
		return true
	})
}

// lookup returns what is known of a network by the engine's id.
func (n *Nets) lookup(id string) (known, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	k, ok := n.known[id]
	return k, ok
}

// CommonID returns the catalogue's id of one of the engine's networks, or "".
func (n *Nets) CommonID(id string) string {
	k, _ := n.lookup(id)
	return k.Common
}
