package api

import (
	"net/netip"
	"slices"
	"strings"
	"time"
)

// The operations that describe the whole network. The daemon asks the other hosts only while somebody looks.
var (
	// GetSurvey asks all hosts once.
	GetSurvey = Op[SurveyRequest, Survey]{Route: "GET /survey"}
	// WatchSurvey sends the whole survey, and then each change.
	WatchSurvey = Op[None, Events[SurveyUpdate]]{Route: "GET /survey/events"}
)

// SurveyRequest is the request of GetSurvey.
type SurveyRequest struct {
	Rates bool `form:"rates,loose"` // take a second longer to measure rates; otherwise they are zero
}

// DefaultNetwork is the name of the network that containers join by default.
const DefaultNetwork = "weave"

// HostOwner is the owner ID of a host's own addresses and names.
const HostOwner = "weave:expose"

// Survey describes all hosts of the network. Its texts come from containers and other hosts, and must be escaped for display.
type Survey struct {
	Self  string // the name of the host that made it
	Hosts []Host // sorted by name
	Catalogue
}

// SurveyUpdate is a change of a Survey. The first update of a stream has all hosts and the catalogue.
type SurveyUpdate struct {
	Self      string
	Hosts     []Host     `json:",omitempty"` // new or changed; each replaces the host of its name
	Gone      []string   `json:",omitempty"` // names of hosts
	Catalogue *Catalogue `json:",omitempty"` // nil: unchanged
}

// Catalogue is the part of a Survey that belongs to no host.
type Catalogue struct {
	Domain   string          `json:",omitempty"` // of the names, without a final dot
	Networks []SurveyNetwork `json:",omitempty"` // the default network first
	Clients  []ClientStatus  `json:",omitempty"`
}

// SurveyNetwork is one Ethernet that spans the hosts.
type SurveyNetwork struct {
	Name    string
	Segment uint16   `json:",omitempty"` // 0 for the default network and its subnets
	Subnets []string `json:",omitempty"`
	Problem string   `json:",omitempty"`
}

// Host is what one host says about itself.
type Host struct {
	Name     string // the peer's name, such as 02:42:ac:11:00:02
	NickName string
	// Silent is why the host has not described itself. Only its name and nickname are known then. It is "" while the first
	// answer is awaited, and Version is empty too.
	Silent   string   `json:",omitempty"`
	Down     bool     `json:",omitempty"` // it is Silent because it cannot be reached
	Version  string   `json:",omitempty"`
	Rootless bool     `json:",omitempty"`
	Problems []string `json:",omitempty"` // of the host itself; links, networks and services have their own
	// ProblemKinds has the kind of each of Problems.
	ProblemKinds []ProblemKind `json:",omitempty"`

	// Ephemeral is set for a host that is expected to vanish. It is no problem if it is Down.
	Ephemeral bool `json:",omitempty"`

	// Since is when the surveying host lost a host that is Down. It is zero if that is not known, as after a restart.
	Since time.Time `json:",omitzero"`
	// LastContainers are those that a host had when it went Down. They have no MAC, rate or health.
	LastContainers []Interface `json:",omitempty"`

	Rate       Rate            // to and from all other hosts
	Addresses  []netip.Prefix  `json:",omitempty"` // its own in the network, from `weave expose`
	Joined     []Interface     `json:",omitempty"` // its own in separate networks
	Containers []Interface     `json:",omitempty"`
	Links      []Link          `json:",omitempty"`
	Names      []HostedName    `json:",omitempty"` // that it has registered
	Services   []ServiceTarget `json:",omitempty"`
	Policy     *PolicyStatus   `json:",omitempty"` // with this host's counters
	Clients    map[string]Rate `json:",omitempty"` // of the clients connected here, by name; Sent is what the client sends
}

// Rate is traffic in bits of Ethernet frames per second.
type Rate struct {
	Sent, Received uint64
}

// Interface is a container's interface in one network.
type Interface struct {
	ID        string // of the container or namespace: the owner ID of its addresses and names
	Name      string // the engine's name for it, or else its namespace's, or a registered one
	Service   string `json:",omitempty"` // as in FlowEnd
	Network   string // a SurveyNetwork's name
	Segment   uint16 `json:",omitempty"` // that network's number
	MAC       string
	Addresses []netip.Prefix `json:",omitempty"`
	Rate      Rate           // Sent is what the container sends
	// Health is "starting", "unhealthy", "paused" or "stopping". It is "" for a container that is healthy or has no health check.
	Health string `json:",omitempty"`
	// Healthy is set if the container has a health check and passes it.
	Healthy bool `json:",omitempty"`
}

// HostedName is a name with one address.
type HostedName struct {
	Name    string // without the final dot
	Address netip.Addr
	Owner   string // an Interface's ID, if the name is a container's
}

// SurveyInterval returns the least time between two reports of a host to one that watches. It grows with the network, so that the cost of
// watching does not.
func SurveyInterval(hosts int) time.Duration {
	const hostsPerSecond = 3
	return time.Duration(max(1, (hosts+hostsPerSecond-1)/hostsPerSecond)) * time.Second
}

// With returns the survey after an update. It does not change s.
func (s Survey) With(u SurveyUpdate) Survey {
	replaced := map[string]bool{}
	for _, h := range u.Hosts {
		replaced[h.Name] = true
	}
	kept := slices.DeleteFunc(slices.Clone(s.Hosts), func(h Host) bool { return replaced[h.Name] || slices.Contains(u.Gone, h.Name) })
	s.Self, s.Hosts = u.Self, append(kept, u.Hosts...)
	slices.SortFunc(s.Hosts, func(a, b Host) int { return strings.Compare(a.Name, b.Name) })
	if u.Catalogue != nil {
		s.Catalogue = *u.Catalogue
	}
	return s
}
