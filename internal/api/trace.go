package api

// TraceFlow sends a probe from a container or a client and explains what happens to it. Without a service the probe is an echo request. A packet that
// does not arrive is no error.
var TraceFlow = Op[Flow, Trace]{Route: "POST /trace"}

// Trace is the way of one packet. Its texts come from containers and other hosts, and must be escaped for display.
type Trace struct {
	From, To TraceEnd
	Service  string // tcp/80, udp/53 or icmp
	Steps    []TraceStep
	Verdict  TraceVerdict
	// Replicas lists those that were traced, if the destination has several. To and Steps then belong to the one that decides the verdict.
	Replicas []TraceReplica `json:",omitempty"`
}

// TraceReplica is the result for one of several ends with the same name.
type TraceReplica struct {
	To      TraceEnd
	Verdict TraceVerdict
}

// RunningContainers is what a host's engines know under a name.
type RunningContainers struct {
	Containers []RunningContainer
	Unasked    []string // engines that are installed and do not answer
}

// RunningContainer is a container that need not be attached.
type RunningContainer struct {
	Name, Engine string
	OnHost       bool     // it uses the host's network namespace
	Owner        string   // the Interface.ID under which its namespace is attached, or ""
	Problems     []string `json:",omitempty"` // about the networks that it has lost, with their repairs
}

// TraceEnd is one end of a trace. Fields that are not known are empty.
type TraceEnd struct{ Name, Host, Address string }

// TraceStep is one condition for a packet's arrival.
type TraceStep struct {
	Step   string // name, service, address, state, network, route, policy, path, mtu, listener, probe or replicas
	Basis  Basis
	Failed bool
	Text   string
}

// Basis says how the result of a step is known.
type Basis string

// The bases of a step.
const (
	Measured Basis = "measured" // read from the container's kernel, or observed on packets
	Computed Basis = "computed" // derived from weave's own state
	Unknown  Basis = "unknown"
)

// TraceVerdict is the conclusion of a trace.
type TraceVerdict struct {
	Arrives      bool
	Cause        Cause
	Text         string
	Remedy       string   `json:",omitempty"`
	PolicyLines  []string `json:",omitempty"` // that Remedy asks to add to the policy
	Confirmed    bool     // a probe was sent, and its fate shows this
	Disagreement string   `json:",omitempty"` // how the probe contradicts the steps
}

// Cause is why a packet does not arrive. Scripts rely on its values.
type Cause string

// The causes. docs/reference/trace.md describes them.
const (
	CauseNone                Cause = "none"
	CauseUnknownName         Cause = "unknown-name"
	CauseLookupFailed        Cause = "lookup-failed"
	CauseWrongAddress        Cause = "wrong-address"
	CauseNoServicePort       Cause = "no-service-port"
	CauseNoEndpoints         Cause = "no-endpoints"
	CauseServiceProxy        Cause = "service-proxy"
	CauseNotAttached         Cause = "not-attached"
	CauseUnusedAddress       Cause = "unused-address"
	CauseContainerStopped    Cause = "container-stopped"
	CauseContainerPaused     Cause = "container-paused"
	CauseInterfaceDown       Cause = "interface-down"
	CauseAddressMissing      Cause = "address-missing"
	CauseDuplicateAddress    Cause = "duplicate-address"
	CauseForbiddenAddress    Cause = "forbidden-address"
	CauseOtherNetwork        Cause = "other-network"
	CauseOtherSubnet         Cause = "other-subnet"
	CauseOutside             Cause = "outside"
	CauseNoRoute             Cause = "no-route"
	CauseWrongRoute          Cause = "wrong-route"
	CauseNoRouteBack         Cause = "no-route-back"
	CauseWrongNeighbour      Cause = "wrong-neighbour"
	CausePolicy              Cause = "policy"
	CauseHostUnreachable     Cause = "host-unreachable"
	CauseClientOffline       Cause = "client-offline"
	CauseNoPath              Cause = "no-path"
	CauseMTU                 Cause = "mtu"
	CauseNotListening        Cause = "not-listening"
	CauseWrongBinding        Cause = "wrong-binding"
	CauseNotAccepting        Cause = "not-accepting"
	CauseFirewallSource      Cause = "firewall-source"
	CauseFirewallDestination Cause = "firewall-destination"
	CauseFirewallHost        Cause = "firewall-host"
	CauseFirewallBetween     Cause = "firewall-between"
	CauseUnknown             Cause = "unknown"
)

// String returns an end as NAME on HOST (ADDRESS), without the parts that are not known.
func (e TraceEnd) String() string {
	text := e.Name
	if e.Host != "" && e.Host != e.Name {
		text += " on " + e.Host
	}
	if e.Address != "" && e.Address != e.Name {
		text += " (" + e.Address + ")"
	}
	return text
}
