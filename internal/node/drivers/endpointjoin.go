package drivers

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/left"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// JoinEndpoint implements api.JoinEndpoint.
func (e *Endpoints) JoinEndpoint(ctx context.Context, req api.EndpointRequest) (api.Endpoint, error) {
	mac, err := check(req)
	if err != nil {
		return api.Endpoint{}, err
	}
	release, err := e.Records.Hold(ctx, ownerIDOf(req.Container))
	if err != nil {
		return api.Endpoint{}, err
	}
	defer release()
	left.Forget(e.Run, req.EndpointID)
	same := req
	same.Wait, same.ResultFile = 0, ""
	text, _ := json.Marshal(same) // cannot fail with these types
	p := ports.Request{
		Owner: ownerIDOf(req.Container), MAC: cmp.Or(mac, ports.NewMAC()), NoHairpin: req.NoHairpin,
		Endpoint: ports.Endpoint{
			Driver: ports.Plugin, ID: keyOf(req.EndpointID), Sandbox: req.Namespace, OwnsAddresses: len(req.Assigned) == 0, Request: sha256.Sum256(text),
			Reply: api.Endpoint{EndpointID: req.EndpointID, Owner: req.Owner, Namespace: req.Namespace, Addresses: req.Assigned},
		},
	}
	if !req.AddressOnly {
		if p.Target, err = e.Releaser.Namespace(ctx, req.Namespace, p.Owner); err != nil {
			return api.Endpoint{}, err
		}
		p.Target.Link, p.Target.Port = req.Interface, p.Target.HostPort()
	}
	if was, _ := e.Ports.Endpoint(p.Endpoint.ID); was.Endpoint.Request == p.Endpoint.Request && was.Target.OwnerID() == p.Target.OwnerID() {
		return e.replyFor(was.Endpoint, was.Target), nil // a retry: the plugin died before it got the reply
	}
	if err := e.Releaser.Release(ctx, p.Endpoint.ID); err != nil {
		return api.Endpoint{}, err
	}
	if err := e.join(ctx, req, &p); err != nil {
		return api.Endpoint{}, err
	}
	if req.ResultFile != "" {
		go e.awaitChain(context.WithoutCancel(ctx), req.ResultFile, p)
	}
	return e.replyFor(p.Endpoint, p.Target), nil
}

// Import records an interface on the default network that another plugin has created, and leaves its addresses and routes as they are.
// The endpoint owns req.Assigned, which the caller must have allocated. Its port must have the name that weave would have given it.
func (e *Endpoints) Import(ctx context.Context, req api.EndpointRequest) error {
	mac, err := check(req)
	if err != nil {
		return err
	}
	owner := ownerIDOf(req.Container)
	t, err := e.Releaser.Namespace(ctx, req.Namespace, owner)
	if err != nil {
		return err
	}
	t.Link, t.Port = req.Interface, t.HostPort()
	r := ports.Request{
		Owner: owner, Target: t, MAC: mac, Addresses: req.Assigned, Options: runtime.NetworkOptions{NoMulticastRoute: true},
		Endpoint: ports.Endpoint{
			Driver: ports.Plugin, ID: keyOf(req.EndpointID), Sandbox: req.Namespace, Addresses: req.Assigned, OwnsAddresses: true,
			Reply: api.Endpoint{
				EndpointID: req.EndpointID, Owner: req.Owner, Namespace: req.Namespace, Network: networks.Default,
				Addresses: req.Assigned, MAC: req.MAC, MTU: req.MTU, HostPort: t.Port,
			},
		},
	}
	return e.Ways.Plug(ctx, attach.Plug{Request: r, Asked: req, Complete: func(context.Context, []netip.Prefix) (ports.Endpoint, error) {
		return r.Endpoint, nil
	}})
}

// replyFor returns the reply to the request for a port. It lists nothing of IPv6 if the MTU is too small for that. The port keeps those
// addresses and routes for a larger MTU.
func (e *Endpoints) replyFor(of ports.Endpoint, t runtime.Target) api.Endpoint {
	if r := &of.Reply; r.MTU != 0 && r.MTU < runtime.MinIPv6MTU {
		r.Addresses = slices.DeleteFunc(slices.Clone(r.Addresses), func(p netip.Prefix) bool { return p.Addr().Is6() })
		r.Gateways = slices.DeleteFunc(slices.Clone(r.Gateways), netip.Addr.Is6)
		r.Routes = slices.DeleteFunc(slices.Clone(r.Routes), func(to api.EndpointRoute) bool { return to.To.Addr().Is6() })
	}
	of.Reply.Intercepted, _ = e.Ports.Intercepts(t)
	return of.Reply
}

// check validates a request and returns its MAC address.
func check(req api.EndpointRequest) (mac runtime.MAC, err error) {
	bad := func(format string, args ...any) (runtime.MAC, error) {
		return mac, api.Invalid(fmt.Sprintf(format, args...))
	}
	name := req.Interface
	switch {
	case req.Container == "" || len(req.Container) > maxID || strings.ContainsAny(req.Container, "/\x00"):
		return bad("a container's id has up to %d bytes and no slashes, unlike %q", maxID, req.Container)
	case name == "" || len(name) > 15 || strings.ContainsAny(name, "/: \t\n%\x00") || name == "." || name == "..":
		return bad("an interface cannot be called %q: it has up to 15 bytes, without spaces, slashes and colons", name)
	case req.Namespace == "" && !req.AddressOnly:
		return bad("the path of the container's network namespace is missing")
	case req.AddressOnly && len(req.Assigned) > 0:
		return bad("a request for addresses only cannot include assigned addresses")
	}
	if mac, err = runtime.ParseMAC(req.MAC); err != nil {
		return bad("%v", err)
	}
	return mac, nil
}

// maxID limits the length of a container's ID, in bytes.
const maxID = 512

// join creates the port, and completes p.
func (e *Endpoints) join(ctx context.Context, req api.EndpointRequest, p *ports.Request) error {
	network, err := e.network(req)
	if err != nil {
		return err
	}
	for _, had := range e.Ports.In(p.Target) {
		if had.Segment == network.Segment { // the kernel would answer for either address on both interfaces
			return api.Invalid(fmt.Sprintf("the container is in the network %s already, by its interface %s", network.Name, had.Name()))
		}
	}
	if req.MTU > e.MTU() || req.MTU != 0 && req.MTU < runtime.MinMTU {
		return api.Invalid(fmt.Sprintf("an interface on this network has an MTU of %d to %d bytes, not %d", runtime.MinMTU, e.MTU(), req.MTU))
	}
	reply := &p.Endpoint.Reply
	reply.NameServers = e.NameServers
	reply.Search = e.Search
	reply.Network = network.Name
	p.Endpoint.Network = network.ID
	if !req.AddressOnly {
		options, _ := runtime.ParseNetworkOptions(network.Options, len(network.Subnets()) > 1) // an existing network may have any value
		options.MTU = cmp.Or(req.MTU, options.MTU)
		p.Segment, p.Addresses, p.Options = network.Segment, reply.Addresses, options
		if reply.MAC, reply.MTU = p.MAC.String(), p.FitMTU(e.MTU()); p.Segment == 0 { // otherwise the port is in another namespace
			reply.HostPort = p.Target.Port
		}
	}
	q := attach.Plug{Request: *p, Asked: req}
	q.Complete = func(ctx context.Context, addresses []netip.Prefix) (ports.Endpoint, error) {
		reply.Addresses = addresses
		p.Endpoint.Addresses = addresses
		err := e.setRoutes(ctx, req, network, reply)
		return p.Endpoint, err
	}
	if p.Endpoint.OwnsAddresses {
		q.Returns = req.Owner == api.OwnerPodman // CNI runtimes mostly make a new sandbox for each start
		if q.Source, err = e.source(req, network); err != nil {
			return err
		}
	}
	return e.Ways.Plug(ctx, q)
}

// network returns the requested network.
func (e *Endpoints) network(req api.EndpointRequest) (networks.Network, error) {
	all := e.Networks()
	switch n := all.Find(req.Network); {
	case n != nil && n.Fault != "":
		return *n, api.Invalid(n.Fault)
	case n != nil && req.Subnet.IsValid() && !slices.Contains(n.Prefixes(), req.Subnet.Masked()):
		return *n, api.Invalid(fmt.Sprintf("the network %s does not have the subnet %s", n.Name, req.Subnet))
	case n != nil:
		return *n, nil
	case req.Network != "" && req.Network != networks.Default:
		advice := "create it with its engine first, or leave the name out for the default network"
		if near := spelling.Closest(req.Network, all.Names()); near != "" {
			advice = "did you mean " + near + "? Otherwise " + advice
		}
		return networks.Network{}, api.Invalid(fmt.Sprintf("there is no network %s: %s", req.Network, advice))
	}
	subnets := []runtime.NetworkSubnet{{Prefix: cmp.Or(req.Subnet, e.Default)}}
	return networks.Asked("", runtime.EngineNetwork{Name: networks.Default, Options: req.Options, Subnets: subnets}), nil
}

// setRoutes sets the gateways and routes of the interface in the reply.
func (e *Endpoints) setRoutes(ctx context.Context, req api.EndpointRequest, network networks.Network, reply *api.Endpoint) error {
	reply.Gateways = nil
	reply.Routes = nil
	if req.Gateway && network.Segment == 0 && e.Gateway != nil {
		for _, s := range network.Subnets() {
			list, err := e.Gateway(ctx, s.Prefix)
			if err != nil {
				return fmt.Errorf("give the host a gateway address: %w", err)
			}
			reply.Gateways = append(reply.Gateways, list...)
		}
	}
	for _, r := range req.Routes {
		sameFamily := func(g netip.Addr) bool { return g.Is4() == r.To.Addr().Is4() }
		if i := slices.IndexFunc(reply.Gateways, sameFamily); i >= 0 && r.NeedsGateway() {
			r.Via = reply.Gateways[i]
		}
		reply.Routes = append(reply.Routes, r)
	}
	for _, g := range reply.Gateways {
		all := netip.PrefixFrom(netip.IPv4Unspecified(), 0)
		if g.Is6() {
			all = netip.PrefixFrom(netip.IPv6Unspecified(), 0)
		}
		isDefault := func(r api.EndpointRoute) bool { return r.To == all && r.Table == nil }
		has := func(p netip.Prefix) bool { return p.Addr().Is4() == g.Is4() }
		if !slices.ContainsFunc(reply.Routes, isDefault) && slices.ContainsFunc(reply.Addresses, has) {
			reply.Routes = append(reply.Routes, api.EndpointRoute{To: all, Via: g})
		}
	}
	return nil
}
