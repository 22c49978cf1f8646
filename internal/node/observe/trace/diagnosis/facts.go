package diagnosis

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/api"
)

// Facts is all that is known about one connection.
type Facts struct {
	Asked    string // the destination as the user wrote it
	Naming   Naming
	Lookup   *Lookup      // of Asked in the source; nil if none was called for
	Strays   []netip.Addr // those of Lookup's addresses that weave does not have for Asked
	Withheld string       // why the source does not get some containers that have that name
	Choices  int          // replicas that Asked stands for
	LeftOut  []string     // further ones that the source does not use, each with the reason
	From, To End
	Service  Service

	Cluster    bool   // Asked may be a Service of Kubernetes
	NoServices string // why weave cannot tell
	Via        *Via   // set if it is one; all replicas share it

	Policy      *api.PolicyVerdict // of the host that traces, if neither end has given one
	Groups      []api.PolicyGroup  // of the policy
	Known       []api.KnownEnd     // all that a new group could match
	Link        *api.Link          // from the source's host to the destination's; nil if unknown
	Unreachable []string           // hosts
	Unasked     []string           // engines that may run a container called Asked, as ENGINE on HOST
	Owners      map[string]string  // containers, by MAC address
	Doubles     []api.Double       // of all networks
	Probe       *Probe             // nil if none was sent
}

// Naming says how the destination was found.
type Naming int

// The namings.
const (
	Unresolved   Naming = iota
	Literal             // it is an address
	Registered          // the name server knows it
	Unregistered        // it is a container's name, but not in weave's name server
	Selected            // it is not meant for programs: an ID, NAME@HOST or a host's nickname
	Private             // only the source can resolve it
	Served              // it is a Service of Kubernetes
)

// Lookup is the result of resolving a name as a container's programs do. Hosts exchange it as JSON.
type Lookup struct {
	Skipped     string // why the name was not looked up
	Addresses   []netip.Addr
	Server      netip.Addr // that gave the addresses or the failure; invalid for /etc/hosts
	Failure     string     // what Server did instead of giving addresses
	Unanswered  string     // a name from the search list for which no server answered
	Intercepted bool       // weave gets the container's queries first
}

// Gateway is what a host knows about a connection from one of its clients. Hosts exchange it as JSON.
type Gateway struct {
	Silent bool // the client does not answer a handshake
	Policy *api.PolicyVerdict
}

// The protocols of a Service. ICMP stands for ICMPv6 too.
const (
	ICMP = 1
	TCP  = 6
	UDP  = 17
)

// Service is what a probe is sent to.
type Service struct {
	Protocol uint8
	Port     uint16
}

// String returns the service as users write it.
func (s Service) String() string {
	if s.Protocol == ICMP {
		return "icmp"
	}
	return fmt.Sprintf("%s/%d", map[uint8]string{TCP: "tcp", UDP: "udp"}[s.Protocol], s.Port)
}

// Kind is what has an end's address.
type Kind int

// The kinds of ends.
const (
	Nobody Kind = iota
	Container
	Host
	Client
	Site // a machine behind a client
)

// End is one end of the connection.
type End struct {
	Kind       Kind
	Name       string
	OwnName    string // of a container; Name may be the user's word for it
	ID         string // of a container whose host can be asked
	Host, Peer string // the label and the name of its host
	Network    string // "" if unknown
	Segment    uint16
	Address    netip.Prefix // as weave has recorded it; invalid if it has no address of the other end's family
	Client     *api.ClientStatus
	Health     string                // see api.Interface
	Unattached *api.RunningContainer // set if the container is in no network of weave
	Outlet     *Outlet               // set if Address is that of an outlet
	Idle       []string              // containers whose labels list Address, which nobody has now
	Rootless   bool                  // it is a host whose daemon has the address in its own TCP/IP stack

	Inside   *Inside  // nil if it was not examined
	Gateway  *Gateway // in place of Inside, if the source is a client or a site
	Seen     *Seen    // nil if it was not watched
	Hidden   string   // why it was not
	HostDown bool
	Stopped  bool
}

// Inside is the state of a container's network namespace. Hosts exchange it as JSON, like Seen and Probe.
type Inside struct {
	Segment     uint16
	Device      string // weave's interface; "" if it is gone
	MAC         string
	MTU         int
	Up, Carrier bool
	Addresses   []netip.Prefix // of the connection's family
	Route       Route          // to the other end
	Outside     bool           // the destination is not in the network
	Frozen      bool           // the container's cgroup is frozen

	Forbidden    netip.Addr `json:",omitzero"`  // the end's address, if the guard drops what it sends from it
	ForbiddenMAC string     `json:",omitempty"` // likewise

	Listeners      []Listener // on the service's port
	ListenersKnown bool
	Outlets        []netip.Addr // the addresses of the container's outlets; read with Listeners
	Docker         bool         // as in Outlet
	Firewalls      []string     // nftables tables with filter chains
	Policy         *api.PolicyVerdict
}

// Routed reports whether packets for the other end leave by weave's interface.
func (in *Inside) Routed() bool {
	return in.Route.Refusal == "" && !in.Route.Local && in.Device != "" && in.Route.Device == in.Device
}

// CanSend reports whether a probe may be sent from the container.
func (in *Inside) CanSend() bool { return in.Up && in.Routed() && !in.Outside && len(in.Addresses) > 0 }

// backlogged reports whether a listener's queue is full.
func (in *Inside) backlogged() bool {
	return slices.ContainsFunc(in.Listeners, func(l Listener) bool { return l.Full })
}

// Route is the kernel's choice of a route.
type Route struct {
	Refusal         string // why the kernel has no route
	Local           bool   // the container has the address itself
	Device          string
	Gateway, Source netip.Addr
}

// Listener is a socket that waits for connections or datagrams.
type Listener struct {
	Address     netip.Addr
	V6Only      bool
	OtherDevice bool // it is bound to an interface other than weave's
	Full        bool // its queue of connections is full
}

func (l Listener) serves(a netip.Addr) bool {
	wildcard := l.Address.IsUnspecified() && (l.Address.Is4() == a.Is4() || l.Address.Is6() && !l.V6Only)
	return !l.OtherDevice && (l.Address == a || wildcard)
}

// Outcome is what the probe's socket reported.
type Outcome string

// The outcomes.
const (
	Answered Outcome = "answered"
	Refused  Outcome = "refused"
	Silent   Outcome = "silent"
	Failed   Outcome = "failed"
)

// Probe is the result of the probe at the source.
type Probe struct {
	Outcome Outcome
	Error   string // if it failed
	Took    time.Duration
	// Size is the largest IP packet that the connection would send, and Passed the largest that was echoed. Both are 0 if not measured.
	Size, Passed int
}

// Seen is what one end's interface has carried of the probe.
type Seen struct {
	Request, Answer       bool
	Rejection             bool     // the answer was a reset or an ICMP error
	SentTo                string   // the MAC address to which this end sent its part
	Claims                []string // the MAC addresses that answered for the next hop
	Solicited, Advertised bool     // a station asked for this end's address, and this end answered
	Queued                bool     // the probe still waits for the program to accept or read it

	HostWatched             bool // the host's interfaces were watched too
	HostRequest, HostAnswer Passage
}

// Passage says whether a frame came in by one of a host's interfaces, and whether it went out by one.
type Passage struct{ In, Out bool }

func (e End) has() bool {
	return slices.ContainsFunc(e.Inside.Addresses, func(p netip.Prefix) bool { return p.Addr() == e.Address.Addr() })
}
