package api

import (
	"encoding/json"
	"net/netip"
)

// The operations for container engines, their hooks and their plugins.
var (
	// GetProxyAddresses returns the endpoints of the Docker API proxy, the one for users first. If there are none, an error of
	// KindNotFound says why.
	GetProxyAddresses = Op[None, []string]{Route: "GET /proxyaddrs"}
	// Hook attaches a new container if it should be attached, or cleans up after one that exited. The container runtime waits for it.
	Hook = Op[HookRequest, HookReply]{Route: "POST /hook"}
	// GetHookMemory returns the record of a container that was attached before.
	GetHookMemory = Op[ContainerRef, HookMemory]{Route: "GET /hook/{id}"}
	// LogHookTrouble logs a hook's error, which its engine does not show.
	LogHookTrouble = Op[HookTrouble, None]{Route: "POST /hook/trouble"}
	// JoinNetwork creates a network on all hosts, or joins an existing one with the same name if that satisfies the request. Docker's
	// driver does not use it.
	JoinNetwork = Op[NetworkRequest, Network]{Route: "POST /network"}
	// GetUsedSubnets returns the subnets that Podman's way out must avoid.
	GetUsedSubnets = Op[None, UsedSubnets]{Route: "GET /networks/used"}
)

// ContainerRef selects a container.
type ContainerRef struct {
	ID string `form:"id"`
}

// Proxy describes the Docker API proxy.
type Proxy struct {
	Addresses []string
}

// Runtime describes the container engines.
type Runtime struct {
	Engines []Engine
}

// Engine describes one container engine.
type Engine struct {
	Name      string // "docker", "podman"
	Endpoint  string
	Connected bool
	Version   string // "" = it never answered
	Reason    string // why it is not connected
	Optional  bool   `json:",omitempty"` // its service does not run, and containers join without it
}

// HookMemory is the daemon's record of a container.
type HookMemory struct {
	Known  bool
	Name   string
	Labels map[string]string
}

// HookTrouble explains why a container failed to start, or started without the network.
type HookTrouble struct {
	ID, Name string
	Text     string
}

// HookReply lists the changes to the container's files. The hook writes them itself, because rootless engines have their own mounts.
type HookReply struct {
	NameServer string       // for the container's resolv.conf; "" keeps its servers
	Domain     string       // search domain; "" leaves the file unchanged
	Addresses  []netip.Addr `json:",omitempty"` // for its host name in /etc/hosts; empty leaves the file unchanged
}

// HookRequest is a hook's input: the runtime's state, the bundle's config.json, and details from the engine.
type HookRequest struct {
	State  json.RawMessage
	Config json.RawMessage
	Engine string
	Name   string
	Labels map[string]string
	All    bool // also attach containers that request nothing
}

// NetworkRequest describes a network. The daemon chooses values for empty fields.
type NetworkRequest struct {
	Name    string
	File    string // the engine's file for the network, if known; the network is removed with it
	New     bool   // the engine has no network of this name, so one that it created earlier is obsolete
	Subnets []NetworkSubnet
	IPv6    bool // add an IPv6 subnet
	Outlet  bool `json:",omitempty"` // a container of root starts in the network, and its way out needs the host to forward

	Internal        bool
	Options, Labels map[string]string
}

// NetworkSubnet is a subnet of a network.
type NetworkSubnet struct {
	Prefix  netip.Prefix
	Range   netip.Prefix // the part to allocate from; invalid = all
	Gateway netip.Addr   // invalid = none
}

// Network is the result of JoinNetwork.
type Network struct {
	ID      string // the same on all hosts
	Subnets []NetworkSubnet
	MTU     int `json:",omitempty"` // its option, in bytes
}

// UsedSubnets is the result of GetUsedSubnets.
type UsedSubnets struct {
	Routes   []netip.Prefix // the host's, without default routes
	Networks []netip.Prefix // weave's and Podman's
}

// NetworkStatus describes a network in a Report.
type NetworkStatus struct {
	Name       string
	Subnets    []string
	Containers int      // on all hosts
	Hosts      []string // hosts with containers, as NICKNAME(COUNT)
	Fault      string   `json:",omitempty"` // why it cannot be used
	Warning    string   `json:",omitempty"` // names a host that uses its subnet outside of weave
}
