package containers

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"weave.example/weave/internal/node/allocator"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/enginenets"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// Containers gives containers and other namespaces what they are to have: addresses, an interface with them, and names. What it does
// is done when its methods return.
type Containers struct {
	Host
	records
	holds
	engines  []*engine
	networks atomic.Pointer[enginenets.Nets] // nil: Docker has none of ours

	reporting sync.Mutex     // guards reported
	reported  map[string]int // containers by network, as the catalogue has them
}

// Host is what containers have of their host.
type Host struct {
	Cfg       config.Config
	Store     *store.Store
	Ports     *ports.Ports
	Bridge    *netlink.Host        // nil: without root there is none
	Addresses *allocator.Loop      // nil: addresses are not allocated
	Subnets   *enginenets.Subnets  // nil: the same
	Names     *names.Loop          // nil: names are not served
	Catalogue enginenets.Catalogue // of engines' networks
	Log       *slog.Logger

	// Resolve finds the network namespace that a target names.
	Resolve func(target string) (runtime.Target, error)

	SwarmCatalogue enginenets.Catalogue // the same, for networks of a swarm
}

// Open reads what is known of containers, and makes the edges to the engines that are wanted.
func Open(host Host) (*Containers, error) {
	cs := newContainers(host)
	cs.Cfg.Engines.Naming.Domain = cs.Cfg.Names.Domain.String()
	for _, kind := range config.Engines {
		endpoint := cs.Cfg.Engines.Endpoint(kind.Name)
		if endpoint == "" {
			continue
		}
		switch client, err := kind.Open(kind.Name, endpoint); {
		case err == nil:
			cs.engines = append(cs.engines, newEngine(kind, endpoint, client, cs.Cfg, cs.Log))
		case cs.Cfg.Engines.Auto:
			cs.Log.Info("container engine left out", "engine", kind.Name, "err", err)
		default:
			return nil, fmt.Errorf("container engine %s at %s: %w", kind.Name, endpoint, err)
		}
	}
	if err := cs.load(); err != nil {
		return nil, err
	}
	for id, r := range cs.all {
		if r.Container != "" { // the previous release had a record for each endpoint
			cs.Ports.Assign(id, r.Container)
		}
		cs.forgetUnowned(id)
	}
	return cs, nil
}

func newContainers(host Host) *Containers {
	return &Containers{
		Host: host,
		records: records{
			store: host.Store, all: map[string]record{},
			touch: func(id string) { host.Ports.Changed(id) },
		},
		holds: holds{held: map[string]*hold{}},
	}
}

// engine finds one by its name; nil if it is not wanted.
func (cs *Containers) engine(name string) *engine {
	for _, e := range cs.engines {
		if e.Name == name {
			return e
		}
	}
	return nil
}

// holds are locks of containers, one each.
type holds struct {
	mu   sync.Mutex
	held map[string]*hold // containers that somebody changes
}

// hold is a lock that goes when nobody wants it.
type hold struct {
	free   chan struct{} // has an element while nobody has the lock
	wanted int
}

// Hold keeps others from changing how a container is attached until release is
// called.
func (hs *holds) Hold(ctx context.Context, id string) (release func(), err error) {
	hs.mu.Lock()
	h := hs.held[id]
	if h == nil {
		h = &hold{free: make(chan struct{}, 1)}
		h.free <- struct{}{}
		hs.held[id] = h
	}
	h.wanted++
	hs.mu.Unlock()
	leave := func() {
		hs.mu.Lock()
		defer hs.mu.Unlock()
		if h.wanted--; h.wanted == 0 {
			delete(hs.held, id)
		}
	}
	select {
	case <-h.free:
		return func() { h.free <- struct{}{}; leave() }, nil
	case <-ctx.Done():
		leave()
		return nil, ctx.Err()
	}
}
