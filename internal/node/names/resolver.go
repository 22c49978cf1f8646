package names

import (
	"net/netip"
	"os"

	"weave.example/weave/dns/single"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

// A Resolver answers the name server's questions about containers.
type Resolver struct {
	ResolverConfig
	servers *hostServers
}

// ResolverConfig holds the dependencies of a Resolver.
type ResolverConfig struct {
	Cfg      config.NameConfig
	Records  *inventory.Records
	Ports    *ports.Ports
	Networks *ports.Networks
	Names    *Server
	Claims   func() *single.View
	Engines  []Engine // all are asked, because a port does not tell its engine; the first that knows an answer decides
}

// An Engine describes how a container engine resolves names.
type Engine struct {
	LocalNames
	// Domain is what it appends to short names in all networks, or "".
	Domain string
	// Server is the address of its name server inside containers, if it has one. Such a server answers a query of type MX for a container
	// without records, so that mail goes to the container's addresses.
	Server netip.Addr
}

// LocalNames knows the names in an engine's own networks.
type LocalNames interface {
	// Neighbours returns the containers that have a name in one of a container's networks of the engine's own. ok is false if the engine
	// does not know the container.
	Neighbours(id, name string) (list []Neighbour, ok bool)
	// Misleads reports whether the engine would give a container an address for a name that its holder has lost.
	Misleads(id, name string) bool
	// SearchOrder returns a container's networks in the order in which the engine searches them for a name, or nil if it has no such order.
	SearchOrder(id string) []runtime.Endpoint
	// Unsure reports whether the networks and names of a port's owner are about to become known. engine is that of its record, or "".
	Unsure(p ports.Port, engine string) bool
}

// A Neighbour is a container that an engine resolves a name to.
type Neighbour struct {
	ID      string
	Network string
	Private bool // its short names stay the engine's, even if it has asked weave for them
}

// newResolver returns a Resolver.
func newResolver(cfg ResolverConfig) *Resolver {
	return &Resolver{ResolverConfig: cfg, servers: newHostServers(cfg.Cfg.ResolvConf)}
}

// Intercept is a ports.Interceptor.
func (rs *Resolver) Intercept(t runtime.Target, open func() ([]*os.File, error), space ports.Namespace) (stop func(), err error) {
	return rs.Names.Intercept(t.ID, open, space, asker{rs, t, new(ownServers)})
}
