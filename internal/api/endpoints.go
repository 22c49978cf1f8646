package api

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"time"
)

// Endpoints gives containers interfaces on behalf of CNI and netavark plugins. A plugin is a short-lived process that runs as root and
// calls the Client methods of the same names.
//
// When JoinEndpoint returns, the interface is up in the namespace with its addresses and routes, and its names resolve. JoinEndpoint and
// LeaveEndpoint are idempotent, and LeaveEndpoint also works after the namespace is gone. The errors are those of any Client. A
// *StatusError with a code below 500 means that retrying is useless.
type Endpoints interface {
	// JoinEndpoint gives a container an interface. With AddressOnly it only assigns addresses, for an interface that the caller creates.
	JoinEndpoint(ctx context.Context, req EndpointRequest) (Endpoint, error)
	// LeaveEndpoint removes an endpoint and releases its resources. A missing endpoint is not an error.
	LeaveEndpoint(ctx context.Context, id EndpointID) error
	// CheckEndpoint returns an endpoint, or an error that names its missing parts. mac is the MAC address that the runtime expects, or "".
	// If the interface has that address, a later plugin has set it, and the endpoint adopts it.
	CheckEndpoint(ctx context.Context, id EndpointID, mac string) (Endpoint, error)
	// KeepEndpoints removes all of an owner's endpoints that are not listed.
	KeepEndpoints(ctx context.Context, list EndpointList) error
}

// EndpointID identifies an endpoint on its host.
type EndpointID struct {
	Container string // the container's ID
	Interface string // the interface's name in the container
}

// OwnerPodman is the Owner in requests of Podman's network driver.
const OwnerPodman = "netavark"

// EndpointRequest describes the endpoint to create.
type EndpointRequest struct {
	EndpointID
	Owner     string // the caller, for KeepEndpoints: "netavark" or "cni/NETWORK"
	Namespace string // path of the network namespace

	Network   string            // name or ID; "" or "weave" is the default network
	Subnet    netip.Prefix      // the subnet in the default network; invalid = the default subnet
	Range     netip.Prefix      // the part of the subnet to allocate from; invalid = the network's range
	Addresses []netip.Addr      // fixed addresses; a missing family is allocated, IPv6 only if the network has it
	Assigned  []netip.Prefix    // addresses from an external IPAM; overrides the three fields above
	MAC       string            // "" = generated
	MTU       int               // 0 = the network's MTU
	Options   map[string]string `json:",omitempty"` // engine options for the network "weave", which is in no catalogue
	NoHairpin bool              // do not send packets back to the container that sent them (hairpin)

	Name    string // the container's name, used in DNS, policies and 'weave ps'
	Aliases []string
	Labels  map[string]string
	NoNames bool // register no DNS names

	Gateway bool            // default network only: route via the host, which gets an address if it has none
	Routes  []EndpointRoute // additional routes; one to 0.0.0.0/0 replaces that of Gateway

	AddressOnly bool   // create no interface
	ResultFile  string `json:",omitempty"` // where a CNI runtime saves the result of its chain of plugins

	Wait time.Duration `json:",omitempty"` // limit on the wait for an address, after which the error gives the reason; 0 = none
}

// EndpointRoute is a route through an endpoint's interface.
type EndpointRoute struct {
	To  netip.Prefix
	Via netip.Addr // invalid = the endpoint's gateway, or on-link if it has none

	MTU, AdvMSS, Priority int  `json:",omitempty"` // 0 = the kernel's default
	Table, Scope          *int `json:",omitempty"` // nil = the kernel's default
}

// NeedsGateway reports whether a route names no gateway although its scope allows one.
func (r EndpointRoute) NeedsGateway() bool {
	const scopeLink = 253 // RT_SCOPE_LINK
	return !r.Via.IsValid() && (r.Scope == nil || *r.Scope < scopeLink)
}

// Endpoint is a container's interface in a network.
type Endpoint struct {
	EndpointID
	Owner     string
	Namespace string
	Network   string // the network's name
	MAC       string // "" with AddressOnly
	MTU       int
	HostPort  string         // the interface's host side, if it is in the default network and has one
	Addresses []netip.Prefix // IPv4 first
	Gateways  []netip.Addr   // at most one per family
	Routes    []EndpointRoute

	NameServers []netip.Addr // empty if DNS is off
	Search      []string     // domains
	Intercepted bool         `json:",omitempty"` // weave gets the container's queries whichever server it asks
}

// EndpointList lists all live endpoints of an owner.
type EndpointList struct {
	Owner string
	Live  []EndpointID
}

func (s *Server) addEndpointRoutes(mux router) {
	b := s.backends.Endpoints
	mux.Handle("POST /endpoint", jsonRoute(b.JoinEndpoint))
	mux.Handle("POST /endpoint/keep", jsonRoute(func(ctx context.Context, list EndpointList) (struct{}, error) {
		return struct{}{}, b.KeepEndpoints(ctx, list)
	}))
	mux.Handle("GET /endpoint", func(r *http.Request) (response, error) {
		reply, err := b.CheckEndpoint(r.Context(), endpointID(r), r.Form.Get("mac"))
		return asJSON(reply, "\n"), err
	})
	mux.Handle("DELETE /endpoint", func(r *http.Request) (response, error) {
		return asJSON(struct{}{}, "\n"), b.LeaveEndpoint(r.Context(), endpointID(r))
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
	return decode[Endpoint](c.sendJSON(ctx, "/endpoint", req))
}

// LeaveEndpoint removes an endpoint; see Endpoints.
func (c *Client) LeaveEndpoint(ctx context.Context, id EndpointID) error {
	return errorOf(c.do(ctx, http.MethodDelete, "/endpoint", id.query()))
}

// CheckEndpoint verifies an endpoint and returns it; see Endpoints.
func (c *Client) CheckEndpoint(ctx context.Context, id EndpointID, mac string) (Endpoint, error) {
	query := id.query()
	query.Set("mac", mac)
	return decode[Endpoint](c.do(ctx, http.MethodGet, "/endpoint", query))
}

// KeepEndpoints removes all of an owner's endpoints that are not listed.
func (c *Client) KeepEndpoints(ctx context.Context, list EndpointList) error {
	return errorOf(c.sendJSON(ctx, "/endpoint/keep", list))
}

func (id EndpointID) query() url.Values {
	return url.Values{"container": {id.Container}, "interface": {id.Interface}}
}

// leftDir is a directory beside the socket, with one file for each endpoint that was left while no daemon ran.
const leftDir = "left"

// LeaveLater records that an endpoint was left, for the next daemon on the socket. It does nothing if no daemon has run since boot.
func LeaveLater(socket string, id EndpointID) error {
	run := filepath.Dir(socket)
	if _, err := os.Stat(run); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	dir := filepath.Join(run, leftDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	text, _ := json.Marshal(id) // plain data
	return os.WriteFile(filepath.Join(dir, id.note()), text, 0o600)
}

func (id EndpointID) note() string {
	sum := sha256.Sum256([]byte(id.Container + "/" + id.Interface))
	return hex.EncodeToString(sum[:])
}

// Rejoined deletes the record of LeaveLater for an endpoint that is being created again. run is the socket's directory.
func Rejoined(run string, id EndpointID) { _ = os.Remove(filepath.Join(run, leftDir, id.note())) }

// LeftMeanwhile calls leave for each record of LeaveLater, and deletes the record if leave succeeds.
func LeftMeanwhile(run string, leave func(EndpointID) error) error {
	dir := filepath.Join(run, leftDir)
	list, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	errs := []error{err}
	for _, entry := range list {
		path := filepath.Join(dir, entry.Name())
		var id EndpointID
		text, err := os.ReadFile(path)
		if err == nil && json.Unmarshal(text, &id) == nil {
			err = leave(id)
		}
		if err == nil {
			err = os.Remove(path)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
