package containers

import (
	"context"
	"net/netip"

	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime"
)

// Quirks are the peculiarities of one engine. The part for that engine implements them, and may embed NoQuirks.
type Quirks interface {
	// Notice is called with each of the engine's events before it is handled. It must not block.
	Notice(runtime.Event)
	// Listed is called with the engine's running containers whenever it has connected, before they are attached.
	Listed([]runtime.Container)
	// Started is called when one of its containers runs or has joined a network, before it is attached as its record says.
	Started(context.Context, runtime.Container) error
	// Renamed is called when one of its containers has a new name.
	Renamed(runtime.Container)
	// Ended is called when one of its containers has exited or was removed.
	Ended(id string)

	// The quirks of all engines are asked the following, because a port does not tell its engine.

	// Attaching is called before a running container is attached in a namespace, and done afterwards.
	Attaching(c runtime.Container, t runtime.Target) (done func())
	// Returns reports whether a container can get the addresses of an endpoint again when it restarts. Others are not kept: they would be
	// allocated last, so even a container that restarts alone would lose them.
	Returns(runtime.Container, ports.Endpoint) bool
	// Preview returns what is known about the container of a port that has no record yet.
	Preview(ports.Port) (name string, labels map[string]string, ok bool)
	// Network returns the catalogue's ID of an endpoint's network, if the endpoint has an ID of the engine in its place.
	Network(ports.Endpoint) (id string, ok bool)
	// Neighbours returns the containers that have a name in one of a container's networks of the engine's own. ok is false if the engine
	// does not know the container.
	Neighbours(id, name string) (list []Neighbour, ok bool)
	// Misleads reports whether the engine would give a container an address for a name that its holder has lost.
	Misleads(id, name string) bool
	// SearchOrder returns a container's networks in the order in which the engine searches them for a name, or nil if it has no such order.
	SearchOrder(id string) []runtime.Endpoint
	// Unsure reports whether the networks and names of a port's owner are about to become known. engine is that of its record, or "".
	Unsure(p ports.Port, engine string) bool
	// Domain returns the domain that the engine appends to short names in all networks, or "".
	Domain() string
	// Embeds reports whether an address is that of the engine's name server inside containers. Such a server answers a query of type MX for
	// a container without records, so that mail goes to the container's addresses.
	Embeds(server netip.Addr) bool
}

// A Neighbour is a container that an engine resolves a name to.
type Neighbour struct {
	ID      string
	Network string
	Private bool // its short names stay the engine's, even if it has asked weave for them
}

// NoQuirks implements Quirks for an engine without any.
type NoQuirks struct{}

func (NoQuirks) Notice(runtime.Event)                                 {}
func (NoQuirks) Listed([]runtime.Container)                           {}
func (NoQuirks) Started(context.Context, runtime.Container) error     { return nil }
func (NoQuirks) Renamed(runtime.Container)                            {}
func (NoQuirks) Ended(string)                                         {}
func (NoQuirks) Attaching(runtime.Container, runtime.Target) func()   { return func() {} }
func (NoQuirks) Returns(runtime.Container, ports.Endpoint) bool       { return false }
func (NoQuirks) Preview(ports.Port) (string, map[string]string, bool) { return "", nil, false }
func (NoQuirks) Network(ports.Endpoint) (string, bool)                { return "", false }
func (NoQuirks) Neighbours(string, string) ([]Neighbour, bool)        { return nil, false }
func (NoQuirks) Misleads(string, string) bool                         { return false }
func (NoQuirks) SearchOrder(string) []runtime.Endpoint                { return nil }
func (NoQuirks) Unsure(ports.Port, string) bool                       { return false }
func (NoQuirks) Domain() string                                       { return "" }
func (NoQuirks) Embeds(netip.Addr) bool                               { return false }

type engineQuirks struct {
	Quirks
	engine string
}

// AddQuirks subscribes the part for an engine. It must be called before any loop runs. The first part that knows an answer decides.
func (cs *Containers) AddQuirks(engine string, q Quirks) {
	cs.quirks = append(cs.quirks, engineQuirks{q, engine})
}

func (cs *Containers) quirksOf(engine string) Quirks {
	for _, q := range cs.quirks {
		if q.engine == engine {
			return q
		}
	}
	return NoQuirks{}
}
