package drivers

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/left"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// Endpoints serves the requests of CNI and netavark plugins.
type Endpoints struct {
	Default  netip.Prefix // the default subnet on the default network; invalid if allocation is off
	Subnets  attach.Subnets
	Networks func() networks.List // lists the catalogue
	Ports    Registry
	Records  *inventory.Records
	Ways     Ways
	Releaser Releaser
	// NameServers and Search are the name servers and search domains for containers.
	NameServers []netip.Addr
	Search      []string
	// Gateway returns the host's addresses in a subnet of the default network. It exposes the host there if necessary.
	Gateway func(ctx context.Context, subnet netip.Prefix) ([]netip.Addr, error)
	// Dual adds the IPv6 addresses that correspond to IPv4 addresses on the default network.
	Dual func([]netip.Prefix) []netip.Prefix
	MTU  func() int // of interfaces on this network
	Run  string     // the run directory, where plugins note the containers that left while no daemon ran
	Log  *slog.Logger
}

// Registry looks up ports: see ports.Ports.
type Registry interface {
	Endpoint(id string) (ports.Port, bool)
	In(t runtime.Target) []ports.Port
	Endpoints() []ports.Port
	Interface(p ports.Port) (mac runtime.MAC, addresses []netip.Prefix, there bool, err error)
	Intercepts(t runtime.Target) (bool, error)
}

// Ways creates ports; see attach.Ways.
type Ways interface {
	Plug(context.Context, attach.Plug) error
	AdoptMAC(ctx context.Context, p ports.Port, mac runtime.MAC) error
}

// Releaser removes ports; see attach.Releaser.
type Releaser interface {
	Namespace(ctx context.Context, path, ownerID string) (runtime.Target, error)
	Release(ctx context.Context, endpoint string) error
}

// Operations returns the operations of the plugins.
func (e *Endpoints) Operations() []api.Handler {
	return []api.Handler{
		api.JoinEndpoint.By(e.JoinEndpoint),
		api.CheckEndpoint.By(func(ctx context.Context, q api.EndpointRef) (api.Endpoint, error) {
			return e.CheckEndpoint(ctx, q.EndpointID, q.MAC)
		}),
		api.Action(api.LeaveEndpoint, func(ctx context.Context, q api.EndpointRef) error { return e.LeaveEndpoint(ctx, q.EndpointID) }),
		api.Action(api.KeepEndpoints, e.KeepEndpoints),
	}
}

// keyOf returns an endpoint's ID in the registry.
func keyOf(id api.EndpointID) string { return id.Container + "/" + id.Interface }

// ownerIDOf returns the owner ID of a container: its ID if that has the format of an engine's, otherwise a hash of it.
func ownerIDOf(container string) string {
	if runtime.IsEngineID(container) {
		return container
	}
	sum := sha256.Sum256([]byte(container))
	return hex.EncodeToString(sum[:])
}

// catchUpTimeout limits CatchUp, which delays the daemon's start.
const catchUpTimeout = 5 * time.Second

// CatchUp removes the endpoints of containers that left while no daemon ran. It must be called before requests are served, since a new
// endpoint may have the same ID.
func (e *Endpoints) CatchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if err := left.Replay(e.Run, func(id api.EndpointID) error { return e.LeaveEndpoint(ctx, id) }); err != nil {
		e.Log.Warn("cannot yet remove the endpoints of containers that ended while weave was stopped", "err", err)
	}
}

// LeaveEndpoint implements api.LeaveEndpoint.
func (e *Endpoints) LeaveEndpoint(ctx context.Context, id api.EndpointID) error {
	release, err := e.Records.Hold(ctx, ownerIDOf(id.Container))
	if err != nil {
		return err
	}
	defer release()
	return e.Releaser.Release(ctx, keyOf(id))
}

// KeepEndpoints implements api.KeepEndpoints.
func (e *Endpoints) KeepEndpoints(ctx context.Context, list api.EndpointList) error {
	if list.Owner == "" {
		return api.Invalid("the list of endpoints to keep has no owner")
	}
	var errs []error
	for _, p := range e.Ports.Endpoints() {
		if one := p.Endpoint.Reply; one.Owner == list.Owner && !slices.Contains(list.Live, one.EndpointID) {
			errs = append(errs, e.LeaveEndpoint(ctx, one.EndpointID))
		}
	}
	return errors.Join(errs...)
}
