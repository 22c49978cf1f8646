package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/netip"
	"net/url"
	"time"
)

// Endpoints gives containers interfaces at the request of their engines' plugins, which run as root beside the daemon: for CNI, and for
// Podman's netavark. A plugin is a short process, and a Client is all it needs:
//
//	c := api.NewClient(socket)
//	got, err := c.JoinEndpoint(ctx, api.EndpointRequest{
//		EndpointID: api.EndpointID{Container: id, Interface: "eth0"}, Owner: "netavark", Namespace: "/run/netns/…", Network: "shop",
//		Name: "web", Aliases: []string{"www"}, Labels: labels,
//	})
//	…
//	err = c.LeaveEndpoint(ctx, api.EndpointID{Container: id, Interface: "eth0"})
//
// When JoinEndpoint returns, the interface is in the namespace, up, with its addresses and routes, and others find its names. The same request
// again gets the same answer. LeaveEndpoint may come twice, or when the namespace has gone. Errors are those of every Client: ErrNotRunning
// if the daemon does not run, a *StatusError with a text for the user if it refuses; its code is below 500 if trying again is of no use.
type Endpoints interface {
	// JoinEndpoint gives a container an interface, or with AddressOnly addresses for one that somebody else makes.
	JoinEndpoint(ctx context.Context, req EndpointRequest) (Endpoint, error)
	// LeaveEndpoint takes it away with all that belongs to it. Not there is no error.
	LeaveEndpoint(ctx context.Context, id EndpointID) error
	// CheckEndpoint returns what an endpoint has, or an error that says what it has lost. mac is the MAC address that the runtime expects,
	// or "". If the interface has that one, a later plugin has set it, and the endpoint adopts it.
	CheckEndpoint(ctx context.Context, id EndpointID, mac string) (Endpoint, error)
	// KeepEndpoints takes away what an owner has beside these.
	KeepEndpoints(ctx context.Context, list EndpointList) error
}

// EndpointID names an endpoint on its host.
type EndpointID struct {
	Container string // its engine's id for it
	Interface string // what the interface is called in the container
}

// EndpointRequest says what a container is to have.
type EndpointRequest struct {
	EndpointID
	Owner     string // who asks, for KeepEndpoints: "netavark", or "cni/" and the network's name
	Namespace string // path of the network namespace

	Network   string            // name or id; "" or "weave": the common Ethernet
	Subnet    netip.Prefix      // that the interface is in, on the common Ethernet; invalid: the default one
	Range     netip.Prefix      // the part of the network's subnet that an address is allocated from; invalid: that of the network
	Addresses []netip.Addr      // that it is to have; without one of a family one is allocated, IPv6 where the network has it
	Assigned  []netip.Prefix    // addresses that somebody else gives out, instead of all this
	MAC       string            // "": one of ours
	MTU       int               // 0: the network's
	Options   map[string]string `json:",omitempty"` // the engine's options for the network "weave", which no catalogue has
	NoHairpin bool              // the container does not get back what it sends to itself by an address of others

	Name    string // what its engine calls it: others find it by that, policies and 'weave ps' name it so
	Aliases []string
	Labels  map[string]string
	NoNames bool // others do not find it by name

	Gateway bool            // the way out is by the host, which gets an address there if it has none; on the common Ethernet only
	Routes  []EndpointRoute // more ways; one to 0.0.0.0/0 takes the place of Gateway's

	AddressOnly bool   // no interface is made
	ResultFile  string `json:",omitempty"` // where a CNI runtime saves the result of its chain of plugins

	Wait time.Duration `json:",omitempty"` // for an address; after that the answer says why there is none. 0: no limit
}

// EndpointRoute is a way through an endpoint's interface.
type EndpointRoute struct {
	To  netip.Prefix
	Via netip.Addr // invalid: the gateway, and without one whoever is there

	MTU, AdvMSS, Priority int  `json:",omitempty"` // 0: the kernel's default
	Table, Scope          *int `json:",omitempty"` // nil: the same
}

// NeedsGateway reports whether a route names no gateway although its scope allows one.
func (r EndpointRoute) NeedsGateway() bool {
	const scopeLink = 253 // RT_SCOPE_LINK
	return !r.Via.IsValid() && (r.Scope == nil || *r.Scope < scopeLink)
}

// Endpoint is what a container has in a network.
type Endpoint struct {
	EndpointID
	Owner     string
	Namespace string
	Network   string // its name
	MAC       string // "" with AddressOnly
	MTU       int
	HostPort  string         // the other end of its interface, on the common Ethernet, where that is on the host
	Addresses []netip.Prefix // IPv4 first
	Gateways  []netip.Addr   // of each family one at most
	Routes    []EndpointRoute

	NameServers []netip.Addr // none: names are not served
	Search      []string     // domains
}

// EndpointList has all endpoints of an owner that live.
type EndpointList struct {
	Owner string
	Live  []EndpointID
}

func (s *Server) addEndpointRoutes(mux *http.ServeMux) {
	b := s.backends.Endpoints
	if b == nil {
		return
	}
	mux.HandleFunc("POST /endpoint", jsonRoute(b.JoinEndpoint))
	mux.HandleFunc("POST /endpoint/keep", jsonRoute(func(ctx context.Context, list EndpointList) (struct{}, error) {
		return struct{}{}, b.KeepEndpoints(ctx, list)
	}))
	mux.HandleFunc("GET /endpoint", func(w http.ResponseWriter, r *http.Request) {
		reply, err := b.CheckEndpoint(r.Context(), endpointID(r), r.Form.Get("mac"))
		answerJSON(w, reply, err)
	})
	mux.HandleFunc("DELETE /endpoint", func(w http.ResponseWriter, r *http.Request) {
		answerJSON(w, struct{}{}, b.LeaveEndpoint(r.Context(), endpointID(r)))
	})
}

func endpointID(r *http.Request) EndpointID {
	return EndpointID{Container: r.Form.Get("container"), Interface: r.Form.Get("interface")}
}

// JoinEndpoint gives a container an interface; see Endpoints.
func (c *Client) JoinEndpoint(ctx context.Context, req EndpointRequest) (Endpoint, error) {
	if end, ok := ctx.Deadline(); ok {
		req.Wait = time.Until(end) * 4 / 5
	}
	return readEndpoint(c.sendJSON(ctx, "/endpoint", req))
}

// LeaveEndpoint takes it away.
func (c *Client) LeaveEndpoint(ctx context.Context, id EndpointID) error {
	_, err := c.do(ctx, http.MethodDelete, "/endpoint", id.query(), "")
	return err
}

// CheckEndpoint returns what an endpoint has; see Endpoints.
func (c *Client) CheckEndpoint(ctx context.Context, id EndpointID, mac string) (Endpoint, error) {
	query := id.query()
	query.Set("mac", mac)
	return readEndpoint(c.do(ctx, http.MethodGet, "/endpoint", query, ""))
}

// KeepEndpoints takes away what an owner has beside these.
func (c *Client) KeepEndpoints(ctx context.Context, list EndpointList) error {
	_, err := c.sendJSON(ctx, "/endpoint/keep", list)
	return err
}

func (id EndpointID) query() url.Values {
	return url.Values{"container": {id.Container}, "interface": {id.Interface}}
}

func readEndpoint(text string, err error) (out Endpoint, _ error) {
	if err == nil {
		err = json.Unmarshal([]byte(text), &out)
	}
	return out, err
}
