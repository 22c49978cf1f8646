package api

import (
	"cmp"
	"fmt"
	"net/netip"
	"time"
)

// WatchFlows sends the recent denials of all hosts, and then the traffic that they see. Hosts record allowed traffic only while such a
// stream lasts. The page's listener ignores the request, so it serves all flows without end.
var WatchFlows = Op[FlowsRequest, Events[FlowsUpdate]]{Route: "GET /flows/events"}

// ListKnownEnds returns an end for each address of the containers, hosts and clients in the network, and then for those that were given up
// in the last half minute.
var ListKnownEnds = Op[KnownEndsRequest, []KnownEnd]{Route: "GET /flows/ends"}

// KnownEndsRequest is the request of ListKnownEnds.
type KnownEndsRequest struct {
	Label string `form:"label"` // as in FlowsRequest
}

// KnownEnd is a possible end of flows, with all that the Match of any end may ask of it.
type KnownEnd struct {
	FlowEnd
	Names  []string          `json:",omitempty"`
	Labels map[string]string `json:",omitempty"`
}

// FlowsRequest is the request of WatchFlows.
type FlowsRequest struct {
	Ends    []string      `form:"end"`          // containers, services, clients, hosts or addresses; a flow must have each as an end
	Network string        `form:"network"`      // "" is any
	Denied  bool          `form:"denied,loose"` // only what the policy denies, or would deny
	Label   string        `form:"label"`        // the key of a label that names a container's service, before all others
	For     time.Duration `form:"for"`          // how long each host watches; 0 is without end
}

// FlowsUpdate is a change of the flows. A stream starts with none. Its texts come from containers and other hosts, and must be escaped for
// display.
type FlowsUpdate struct {
	Flows   []SeenFlow `json:",omitempty"` // new or changed; each replaces the flow with its ID
	Gone    []uint64   `json:",omitempty"` // IDs
	Notes   []string   `json:",omitempty"` // all reasons why the flows are incomplete, such as a host that samples or does not report
	Sampled bool       `json:",omitempty"` // some flows were left out because there are too many
	Waiting int        `json:",omitempty"` // hosts whose first answer is still awaited
	Done    bool       `json:",omitempty"` // the last update of a stream with an end
}

// SeenFlow sums up the connections from one address to one port of another that got the same verdict.
type SeenFlow struct {
	ID       uint64 // unique in its stream
	Network  string // a SurveyNetwork's name
	From, To FlowEnd
	Proto    string // as in a policy: "tcp", "udp", "sctp", "icmp" or a number
	Port     uint16 `json:",omitempty"`
	// Count counts new TCP connections, and otherwise the packets that From has sent. Of a denied flow it counts dropped packets.
	Count    uint64
	Bytes    uint64    // of IP packets, in both directions
	LastSeen time.Time // by the clock of the host that was asked
	Verdict  FlowVerdict
	// Rule is the text of the PolicyRule that decided, "default allow" or "default deny", or else names Kubernetes network policies. It is
	// "" without a policy. It may belong to a policy that has been replaced since.
	Rule string `json:",omitempty"`
	Line int    `json:",omitempty"` // of a PolicyRule
	// Outdated marks a denial, real or audited, to which the present policy would give another verdict.
	Outdated bool `json:",omitempty"`
}

// Service returns the flow's protocol and port, such as tcp/80.
func (f SeenFlow) Service() string {
	if f.Port == 0 {
		return f.Proto
	}
	return fmt.Sprintf("%s/%d", f.Proto, f.Port)
}

// FlowVerdict is what the policy did with a flow.
type FlowVerdict string

// The verdicts.
const (
	FlowAllowed FlowVerdict = "allowed"
	FlowDenied  FlowVerdict = "denied"
	FlowAudited FlowVerdict = "would-deny" // it passed, because the policy is only audited
)

// FlowEnd is one end of a flow, as it was when the flow was seen.
type FlowEnd struct {
	Kind     EndKind
	Address  netip.Addr
	Name     string `json:",omitempty"` // of the container, client, host or Service of Kubernetes
	ID       string `json:",omitempty"` // of a container, as in Interface
	Peer     string `json:",omitempty"` // the Name of its Host
	Host     string `json:",omitempty"` // the Label of its Host
	Workload string `json:",omitempty"` // of a pod, as NAMESPACE/NAME
	// Service names what the end is a replica of: PROJECT/SERVICE of Compose, a label's value, its Workload, or else its name or address.
	// Ends with the same Kind and Service belong together.
	Service string
	Match   string `json:",omitempty"` // a group's criteria for the service, which others may meet too; "" if only addresses identify it
}

// EndKind is the kind of a FlowEnd.
type EndKind string

// The kinds of ends.
const (
	EndContainer EndKind = "container"
	EndHost      EndKind = "host"
	EndClient    EndKind = "client"  // a WireGuard client, or a machine in the site behind it
	EndAddress   EndKind = "address" // nothing in the network has the address
)

// String returns a container as NAME@HOST, and any other end by its name or address.
func (e FlowEnd) String() string {
	if e.Kind == EndContainer {
		return e.Name + "@" + e.Host
	}
	return cmp.Or(e.Name, e.Address.String())
}
