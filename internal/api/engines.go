package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"text/tabwriter"
)

// Proxies gives access to the Docker API proxy.
type Proxies interface {
	// ProxyAddresses returns the proxy's endpoints, the one for users first. The error says why there are none.
	ProxyAddresses() ([]string, error)
}

// Proxy describes the Docker API proxy.
type Proxy struct {
	Addresses []string
}

func (s *Server) addProxyRoutes(mux router) {
	mux.Handle("GET /proxyaddrs", func(*http.Request) (response, error) {
		addresses, err := s.backends.Proxies.ProxyAddresses()
		if err != nil {
			return response{}, &StatusError{Code: http.StatusNotFound, Text: err.Error()}
		}
		return asText(strings.Join(addresses, "\n") + "\n"), nil
	})
}

// ProxyAddresses fetches the proxy's endpoints. If there is no proxy, the error is a *StatusError with the reason.
func (c *Client) ProxyAddresses(ctx context.Context) ([]string, error) {
	text, err := c.get(ctx, "/proxyaddrs")
	return strings.Fields(text), err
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
}

func renderRuntime(line func(label, value string), r *Runtime) {
	for _, e := range r.Engines {
		state := e.Version + " at " + e.Endpoint
		if !e.Connected {
			state = "not reachable at " + e.Endpoint + " (" + e.Reason + "), trying again"
		}
		line(strings.ToUpper(e.Name[:1])+e.Name[1:], state)
	}
}

// Hooks handles the requests of OCI hooks.
type Hooks interface {
	// Hook attaches a new container if it should be attached, or cleans up after one that exited. The container runtime waits until Hook
	// returns.
	Hook(ctx context.Context, req HookRequest) (HookReply, error)
	// Remembered returns the record of a container that was attached before.
	Remembered(id string) HookMemory
	// HookFailed logs a hook's error that its engine does not show.
	HookFailed(trouble HookTrouble)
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

func (s *Server) addHookRoutes(mux router) {
	b := s.backends.Hooks
	mux.Handle("POST /hook", jsonRoute(b.Hook))
	mux.Handle("GET /hook/{id}", func(r *http.Request) (response, error) { return asJSON(b.Remembered(r.PathValue("id")), "\n"), nil })
	mux.Handle("POST /hook/trouble", func(r *http.Request) (response, error) {
		var trouble HookTrouble
		if err := json.NewDecoder(r.Body).Decode(&trouble); err != nil {
			return response{}, BadRequest("error: the hook's report is not valid JSON: " + err.Error())
		}
		b.HookFailed(trouble)
		return response{}, nil
	})
}

// Networks creates networks on behalf of engines' plugins. Docker's driver does not use it.
type Networks interface {
	// JoinNetwork creates a network on all hosts, or joins an existing one with the same name if that satisfies the request.
	JoinNetwork(ctx context.Context, req NetworkRequest) (Network, error)
}

// NetworkRequest describes a network. The daemon chooses values for empty fields.
type NetworkRequest struct {
	Name    string
	File    string // the engine's file for the network, if known; the network is removed with it
	New     bool   // the engine has no network of this name, so one that it created earlier is obsolete
	Subnets []NetworkSubnet
	IPv6    bool // add an IPv6 subnet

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
}

// NetworkStatus describes a network in a Report.
type NetworkStatus struct {
	Name       string
	Subnets    []string
	Containers int      // on all hosts
	Hosts      []string // hosts with containers, as NICKNAME(COUNT)
	Fault      string   `json:",omitempty"` // why it cannot be used
}

// RenderNetworks returns the output of `weave status networks`.
func RenderNetworks(r Report) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NETWORK\tSUBNET\tCONTAINERS\tHOSTS")
	for _, n := range r.Networks {
		hosts := list(n.Hosts)
		if n.Fault != "" {
			hosts += " - " + n.Fault
		}
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\n", n.Name, strings.Join(n.Subnets, ","), n.Containers, hosts)
	}
	_ = w.Flush() // a Builder does not fail
	return b.String()
}

func (s *Server) addNetworkRoutes(mux router) {
	mux.Handle("POST /network", jsonRoute(s.backends.Networks.JoinNetwork))
}

// JoinNetwork creates a network on all hosts; see Networks.
func (c *Client) JoinNetwork(ctx context.Context, req NetworkRequest) (Network, error) {
	return decode[Network](c.sendJSON(ctx, "/network", req))
}
