package api

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"strings"
	"time"
)

// Surveyor describes the whole network. It asks the other hosts only while somebody looks.
type Surveyor interface {
	// Survey asks all hosts once. With rates set, it takes a second longer to measure them; otherwise they are zero.
	Survey(ctx context.Context, rates bool) (Survey, error)
	// WatchSurvey calls send with the whole survey and then with each change, until ctx ends or send fails.
	WatchSurvey(ctx context.Context, send func(SurveyUpdate) error) error
}

// CommonNetwork is the name of the network that containers join by default.
const CommonNetwork = "weave"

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
	Networks []SurveyNetwork `json:",omitempty"` // the common network first
	Clients  []ClientStatus  `json:",omitempty"`
}

// SurveyNetwork is one Ethernet that spans the hosts.
type SurveyNetwork struct {
	Name    string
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

	Rate       Rate            // to and from all other hosts
	Addresses  []netip.Prefix  `json:",omitempty"` // its own in the network, from `weave expose`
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
	Network   string // a SurveyNetwork's name
	Segment   uint16 `json:",omitempty"` // that network's number
	MAC       string
	Addresses []netip.Prefix `json:",omitempty"`
	Rate      Rate           // Sent is what the container sends
	// Health is "starting", "unhealthy", "paused" or "stopping". It is "" for a container that is healthy or has no health check.
	Health string `json:",omitempty"`
}

// Link is how a host reaches another, or fails to.
type Link struct {
	Peer     string `json:",omitempty"` // the other host's name; "" if Address has not answered
	NickName string `json:",omitempty"`
	Address  string `json:",omitempty"`
	// State is one of the State constants. It is "established" too for a path without a connection.
	State      string
	Path       string  `json:",omitempty"` // "kernel", "direct", "relayed", "tcp" or "none"
	Via        string  `json:",omitempty"` // of a relayed path: the neighbour, as name(nickname)
	Encryption string  `json:",omitempty"` // "ipsec", "wireguard", a cipher's name, or "none"
	RTT        float64 `json:",omitempty"` // milliseconds; 0: not measured
	Loss       float64 `json:",omitempty"` // percent of heartbeats
	MTU        int     `json:",omitempty"`
	Rate       Rate
	Reason     string `json:",omitempty"` // why there is no faster path
	Problem    string `json:",omitempty"` // set if the link needs attention: it is down, loses packets, or takes a detour
}

// PathKernel is the Path of a link that the kernel carries.
const PathKernel = "kernel"

// troublingLoss is the loss in percent from which a link needs attention. One lost heartbeat stays below it.
const troublingLoss = 10

// Trouble returns why a link's path needs attention, or "".
func (l Link) Trouble() string {
	var text string
	switch {
	case l.Peer == "":
		return ""
	case l.Path == "relayed":
		_, nick, _ := strings.Cut(strings.TrimSuffix(l.Via, ")"), "(")
		text = "relayed by " + cmp.Or(nick, l.Via)
	case l.Path == "tcp":
		text = "frames travel inside TCP"
	case l.Path == "none" && l.Reason != "":
		text = "no data path"
	case l.Loss >= troublingLoss:
		return fmt.Sprintf("%.0f%% of heartbeats are lost", l.Loss)
	default:
		return ""
	}
	if l.Reason != "" {
		text += ": " + l.Reason
	}
	return text
}

// WhyFailed returns the error in a Connection's Info, without the time of the next attempt.
func WhyFailed(info string) string {
	why, _, _ := strings.Cut(info, retryMark)
	return why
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
