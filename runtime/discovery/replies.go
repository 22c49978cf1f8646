package discovery

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/docker/go-units"

	"weave.example/weave/runtime"
)

// The types in this file are those of Docker's API, without the fields that are not shown.

// A summary is an element of the list of containers.
type summary struct {
	ID              string `json:"Id"`
	Names           []string
	Image           string
	Created         int64
	Ports           []listedPort
	Labels          map[string]string
	State, Status   string
	Health          health
	HostConfig      hostConfig
	NetworkSettings struct{ Networks map[string]endpoint }
}

// An inspection describes one container.
type inspection struct {
	ID      string `json:"Id"`
	Name    string
	Created time.Time
	State   struct {
		Status          string
		Running, Paused bool
		StartedAt       time.Time
		Health          *health `json:",omitempty"`
	}
	HostConfig hostConfig
	Config     struct {
		Image        string
		Labels       map[string]string
		ExposedPorts map[string]struct{}
	}
	NetworkSettings struct {
		Ports    map[string]any // nil for each: a port that is published on another host is of no use here
		Networks map[string]endpoint
	}
}

type (
	health     struct{ Status string }
	hostConfig struct{ NetworkMode string }
	listedPort struct {
		PrivatePort uint16
		Type        string
	}
	endpoint struct {
		NetworkID           string
		MacAddress          string
		IPAddress           netip.Addr
		IPPrefixLen         int
		GlobalIPv6Address   netip.Addr
		GlobalIPv6PrefixLen int
	}
)

func (c *Container) summary(now time.Time) summary {
	s := summary{
		ID: c.ID, Names: []string{"/" + c.Name}, Image: c.Image, Created: c.Started.Unix(), Ports: []listedPort{}, Labels: c.Labels,
		State: c.state(), Status: c.status(now), Health: health{c.check()}, HostConfig: hostConfig{c.Interfaces[0].Network.Name},
	}
	for _, text := range c.Exposed {
		port, proto, _ := runtime.ParsePort(text)
		s.Ports = append(s.Ports, listedPort{port, proto})
	}
	s.NetworkSettings.Networks = c.endpoints()
	return s
}

// status returns the column STATUS of `docker ps`.
func (c *Container) status(now time.Time) string {
	text := "Up " + units.HumanDuration(now.Sub(c.Started))
	if c.Remark != "" {
		text += ", " + c.Remark
	}
	switch c.Health {
	case runtime.Unchecked:
		return text
	case runtime.Paused:
		return text + " (Paused)"
	case runtime.Starting:
		return text + " (health: starting)"
	}
	return text + " (" + c.check() + ")"
}

func (c *Container) inspection() inspection {
	in := inspection{ID: c.ID, Name: "/" + c.Name, Created: c.Started.UTC(), HostConfig: hostConfig{c.Interfaces[0].Network.Name}}
	in.State.Status = c.state()
	in.State.Running = true
	in.State.Paused = c.Health == runtime.Paused
	in.State.StartedAt = in.Created
	if c.check() != noCheck {
		in.State.Health = &health{c.check()}
	}
	in.Config.Image = c.Image
	in.Config.Labels = c.Labels
	in.Config.ExposedPorts = map[string]struct{}{}
	in.NetworkSettings.Ports = map[string]any{}
	for _, port := range c.Exposed {
		in.Config.ExposedPorts[port] = struct{}{}
		in.NetworkSettings.Ports[port] = nil
	}
	in.NetworkSettings.Networks = c.endpoints()
	return in
}

func (c *Container) endpoints() map[string]endpoint {
	all := make(map[string]endpoint, len(c.Interfaces))
	for _, i := range c.Interfaces {
		e := endpoint{
			NetworkID: i.Network.ID, IPAddress: i.IPv4.Addr(), IPPrefixLen: max(i.IPv4.Bits(), 0),
			GlobalIPv6Address: i.IPv6.Addr(), GlobalIPv6PrefixLen: max(i.IPv6.Bits(), 0),
		}
		if !i.MAC.IsZero() {
			e.MacAddress = i.MAC.String()
		}
		all[i.Network.Name] = e
	}
	return all
}

// The properties that all networks have.
const (
	networkDriver = "weavemesh"
	networkScope  = "global"
)

// A networkReply describes a network.
type networkReply struct {
	ID            string `json:"Id"`
	Name          string
	Created       time.Time
	Scope, Driver string
	Internal      bool
	EnableIPv6    bool
	IPAM          struct{ Config []subnet }
	Labels        map[string]string
}

type subnet struct{ Subnet netip.Prefix }

func (n *Network) reply() networkReply {
	r := networkReply{
		ID: n.ID, Name: n.Name, Created: n.Created.UTC(), Scope: networkScope, Driver: networkDriver, Internal: n.Internal, Labels: n.Labels,
		EnableIPv6: slices.ContainsFunc(n.Subnets, func(p netip.Prefix) bool { return p.Addr().Is6() }),
	}
	for _, p := range n.Subnets {
		r.IPAM.Config = append(r.IPAM.Config, subnet{p})
	}
	return r
}

// An eventReply is an element of the stream of events. Old clients read its last three fields instead of Action and Actor.
type eventReply struct {
	Type, Action string
	Actor        struct {
		ID         string
		Attributes map[string]string
	}
	Scope    string `json:"scope"`
	Time     int64  `json:"time"`
	TimeNano int64  `json:"timeNano"`
	Status   string `json:"status"`
	ID       string `json:"id"`
	From     string `json:"from"`
}

func (e event) reply(now time.Time) eventReply {
	r := eventReply{
		Type: eventType, Action: e.action, Scope: "local", Time: now.Unix(), TimeNano: now.UnixNano(), Status: e.action, ID: e.ID, From: e.Image,
	}
	r.Actor.ID = e.ID
	r.Actor.Attributes = map[string]string{}
	maps.Copy(r.Actor.Attributes, e.Labels)
	r.Actor.Attributes["name"] = e.Name
	r.Actor.Attributes["image"] = e.Image
	return r
}
