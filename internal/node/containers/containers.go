package containers

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/allocator"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/node/subnets"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/stack/policy"
)

// Containers gives containers and other namespaces their addresses, interfaces and names. Its methods finish their work before they return.
type Containers struct {
	Host
	holds
	servers    *hostServers
	health     healths
	inspection inspection
	cutOff     cutOff
	engines    []*Engine
	quirks     []engineQuirks

	claimsChanged, claimsDue chan struct{} // wake followClaims and reapClaims

	recording sync.Mutex        // guards records
	records   map[string]record // by container ID

	reporting sync.Mutex     // guards reported
	reported  map[string]int // containers per network, as last reported to the catalogue
}

// Host holds the dependencies of Containers.
type Host struct {
	Self      string // the peer's name
	Cfg       config.Config
	Store     *store.Store
	Ports     *ports.Ports
	Bridge    *netlink.Host    // nil without root
	Addresses *allocator.Loop  // nil if addresses are not allocated
	Subnets   *subnets.Subnets // nil if addresses are not allocated
	Names     *names.Loop      // nil if names are not served
	Singles   *names.Singles   // likewise
	Catalogue Catalogue
	Directory func() *directory.Directory
	Checks    Checks
	Log       *slog.Logger

	// Resolve finds the network namespace that a target names.
	Resolve func(target string) (runtime.Target, error)
	// Admit is policies.Loop.Admit, and HasPolicy reports whether the network has a policy.
	Admit     func(context.Context, policy.Endpoint) (done func(), err error)
	HasPolicy func() bool
}

// Catalogue is the list of networks that all hosts agree on.
type Catalogue interface {
	List() networks.List
	// SetUse sets the number of containers that this host has in a network.
	SetUse(id string, containers int)
}

// Open loads the container records and creates the clients of the configured engines.
func Open(host Host) (*Containers, error) {
	cs := &Containers{Host: host, records: map[string]record{}, holds: holds{held: map[string]*hold{}}}
	cs.claimsChanged, cs.claimsDue = make(chan struct{}, 1), make(chan struct{}, 1)
	cs.servers = newHostServers(cs.Cfg.Names.ResolvConf)
	for _, kind := range config.Engines {
		endpoint := cs.Cfg.Engines.Endpoint(kind.Name)
		if endpoint == "" {
			continue
		}
		switch client, err := kind.Open(kind.Name, endpoint); {
		case err == nil:
			cs.engines = append(cs.engines, newEngine(kind, endpoint, client, cs.Cfg, cs.Log))
		case cs.Cfg.Engines.Auto:
			cs.Log.Info("cannot use a container engine; continuing without it", "engine", kind.Name, "err", err)
		default:
			return nil, fmt.Errorf("container engine %s at %s: %w", kind.Name, endpoint, err)
		}
	}
	store.Load(cs.Store, recordPrefix, func(id string, r record) bool {
		cs.records[id] = r
		return true
	})
	for id, r := range cs.records {
		if r.Container != "" { // the previous release had a record for each endpoint
			cs.Ports.Assign(id, r.Container)
		}
		cs.forgetUnowned(id)
	}
	cs.loadHealth()
	cs.loadWithdrawals()
	cs.readResetNote()
	return cs, nil
}

// Engine returns the engine with this name, or nil if it is not in use.
func (cs *Containers) Engine(name string) *Engine {
	for _, e := range cs.engines {
		if e.Name == name {
			return e
		}
	}
	return nil
}

// holds is a set of locks, one per container.
type holds struct {
	mu   sync.Mutex
	held map[string]*hold // by container ID
}

// hold is one lock. It is deleted when it has no holder and no waiter.
type hold struct {
	free   chan struct{} // holds a token while the lock is free
	wanted int
}

// Hold locks a container against other changes of its attachment until release is called.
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

// UserError turns errors that the user caused into api.BadRequest. It returns other errors unchanged.
func UserError(err error) error {
	for _, known := range []error{netlink.ErrHostNamespace, runtime.ErrTarget} {
		if errors.Is(err, known) {
			return api.Invalid(known.Error())
		}
	}
	if errors.Is(err, unix.EXFULL) {
		return api.Invalid("the bridge is full: Linux allows 1,024 ports, so a host can attach about 1,020 containers")
	}
	for _, known := range []error{netlink.ErrNoTarget, netlink.ErrForeign, netlink.ErrNoBridge, netlink.ErrConflict, errAmbiguous} {
		if errors.Is(err, known) {
			return api.Invalid(err.Error())
		}
	}
	return err
}

// BootID returns the ID of the current kernel boot, or "" if it cannot be read.
func BootID() string {
	b, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(b))
}
