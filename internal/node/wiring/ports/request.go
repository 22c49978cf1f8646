package ports

import (
	"net/netip"

	"weave.example/weave/runtime"
)

// A Request asks for an interface. Every way in makes one: `weave attach`, the proxy, the hook, and the drivers for Docker, Podman and CNI.
type Request struct {
	Owner     string         // a container's ID, an endpoint's until the container is known, or any other text for a plain namespace
	Target    runtime.Target // zero for Reserve and Lease
	Segment   uint16
	Addresses []netip.Prefix
	MAC       runtime.MAC // zero: Attach chooses one
	Options   runtime.NetworkOptions
	NoHairpin bool // the bridge sends no frame back to the interface that sent it
	Queries   Queries
	Endpoint  Endpoint // zero: no driver asks
}

// Queries says what happens to a namespace's DNS queries. The fields are those of runtime.Attachment.
type Queries struct{ Intercepted, QueryRoute, Alone bool }

// Port returns the port that is asked for.
func (r Request) Port() Port {
	return Port{Endpoint: r.Endpoint, Attachment: runtime.Attachment{
		ID: r.Owner, Target: r.Target, Segment: r.Segment, Addresses: r.Addresses, MAC: r.MAC,
		MTU: r.Options.MTU, MulticastRoute: !r.Options.NoMulticastRoute, NoHairpin: r.NoHairpin,
		Intercepted: r.Queries.Intercepted, QueryRoute: r.Queries.QueryRoute, Alone: r.Queries.Alone,
	}}
}

// FitMTU returns the MTU that the interface gets in a network with an MTU.
func (r Request) FitMTU(network int) int { return r.Port().FitMTU(network) }
