package endpoints

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/left"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/spelling"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// undoTimeout limits the cleanup after a failed join.
const undoTimeout = 5 * time.Second

// JoinEndpoint implements api.JoinEndpoint.
func (e *Endpoints) JoinEndpoint(ctx context.Context, req api.EndpointRequest) (api.Endpoint, error) {
	mac, err := check(req)
	if err != nil {
		return api.Endpoint{}, err
	}
	release, err := e.Wiring.Hold(ctx, ownerIDOf(req.Container))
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
		if p.Target, err = e.Wiring.Namespace(ctx, req.Namespace, p.Owner); err != nil {
			return api.Endpoint{}, err
		}
		p.Target.Link, p.Target.Port = req.Interface, p.Target.HostPort()
	}
	if was, _ := e.Ports.Endpoint(p.Endpoint.ID); was.Endpoint.Request == p.Endpoint.Request && was.Target.OwnerID() == p.Target.OwnerID() {
		return e.replyFor(was.Endpoint, was.Target), nil // a retry: the plugin died before it got the reply
	}
	if err := e.Wiring.ReleasePort(ctx, p.Endpoint.ID); err != nil {
		return api.Endpoint{}, err
	}
	if err = e.join(ctx, req, &p); p.Endpoint.OwnsAddresses {
		e.Subnets.Unpin(p.Endpoint.Reply.Addresses...)
	}
	if err == nil {
		if req.ResultFile != "" {
			go e.awaitChain(context.WithoutCancel(ctx), req.ResultFile, p)
		}
		return e.replyFor(p.Endpoint, p.Target), nil
	}
	undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	if _, made := e.Ports.Endpoint(p.Endpoint.ID); !made && p.Endpoint.OwnsAddresses {
		return api.Endpoint{}, errors.Join(err, e.Subnets.Free(undo, p.Endpoint.Reply.Addresses...))
	}
	return api.Endpoint{}, errors.Join(err, e.Wiring.ReleasePort(undo, p.Endpoint.ID))
}

// Import records an interface on the default network that another plugin has created, and leaves its addresses and routes as they are.
// The endpoint owns req.Assigned, which the caller must have allocated. Its port must have the name that weave would have given it.
func Import(ctx context.Context, w Wiring, req api.EndpointRequest) error {
	mac, err := check(req)
	if err != nil {
		return err
	}
	owner := ownerIDOf(req.Container)
	t, err := w.Namespace(ctx, req.Namespace, owner)
	if err != nil {
		return err
	}
	t.Link, t.Port = req.Interface, t.HostPort()
	return w.JoinPort(ctx, ports.Request{
		Owner: owner, Target: t, MAC: mac, Addresses: req.Assigned, Options: runtime.NetworkOptions{NoMulticastRoute: true},
		Endpoint: ports.Endpoint{
			Driver: ports.Plugin, ID: keyOf(req.EndpointID), Sandbox: req.Namespace, Addresses: req.Assigned, OwnsAddresses: true,
			Reply: api.Endpoint{
				EndpointID: req.EndpointID, Owner: req.Owner, Namespace: req.Namespace, Network: networks.Default,
				Addresses: req.Assigned, MAC: req.MAC, MTU: req.MTU, HostPort: t.Port,
			},
		},
	}, req)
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

// join allocates addresses and creates the port. After a failure, the reply in p lists the addresses that were allocated.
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
	if p.Endpoint.OwnsAddresses {
		if err := e.take(ctx, req, network, reply); err != nil {
			return err
		}
	}
	if err := e.addRoutes(ctx, req, network, reply); err != nil {
		return err
	}
	reply.NameServers, reply.Search = e.Wiring.NameServers()
	reply.Network, p.Endpoint.Network, p.Endpoint.Addresses = network.Name, network.ID, reply.Addresses
	if !req.AddressOnly {
		options, _ := runtime.ParseNetworkOptions(network.Options, len(network.Subnets()) > 1) // the previous release accepted any value
		options.MTU = cmp.Or(req.MTU, options.MTU)
		p.Segment, p.Addresses, p.Options = network.Segment, reply.Addresses, options
		if reply.MAC, reply.MTU = p.MAC.String(), p.FitMTU(e.MTU()); p.Segment == 0 { // otherwise the port is in another namespace
			reply.HostPort = p.Target.Port
		}
	}
	return e.Wiring.JoinPort(ctx, *p, req)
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

// take allocates the requested addresses, and at least one in each subnet of the network.
func (e *Endpoints) take(ctx context.Context, req api.EndpointRequest, network networks.Network, reply *api.Endpoint) error {
	if req.Wait > 0 {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, req.Wait)
		defer cancel()
	}
	wanted := slices.Clone(req.Addresses)
	if !e.Default.IsValid() || len(network.Subnets()) == 0 {
		return api.Invalid(api.NoAllocation)
	}
	for _, s := range network.Subnets() {
		part := s.Range
		if req.Range.IsValid() && req.Range.Addr().Is4() == s.Prefix.Addr().Is4() {
			part = req.Range
		}
		if part.IsValid() && !s.Prefix.Contains(part.Addr()) {
			return api.Invalid(fmt.Sprintf("%s is not within %s, the subnet of the network %s", part, s.Prefix, network.Name))
		}
		mine := slices.DeleteFunc(slices.Clone(wanted), func(a netip.Addr) bool { return !s.Prefix.Contains(a) })
		wanted = slices.DeleteFunc(wanted, s.Prefix.Contains)
		if len(mine) == 0 {
			got, err := e.Subnets.TakeAgain(ctx, ports.Plugin, s.Prefix, part, e.Wiring.Had(ownerIDOf(req.Container)))
			if err != nil {
				return userError(err)
			}
			reply.Addresses = append(reply.Addresses, got)
		}
		for _, want := range mine {
			got, err := e.Subnets.Take(ctx, ports.Plugin, s.Prefix, part, want)
			if err != nil {
				return userError(err)
			}
			reply.Addresses = append(reply.Addresses, got)
		}
	}
	all := reply.Addresses
	if network.Segment == 0 {
		all = e.Dual(all)
	}
	for _, want := range wanted { // 'podman network reload' also asks for the IPv6 address that came with the IPv4 one
		if !slices.ContainsFunc(all, func(p netip.Prefix) bool { return p.Addr() == want }) {
			return api.Invalid(fmt.Sprintf("the address %s is outside the network %s, which has %s", want, network.Name, network.Subnets()[0].Prefix))
		}
	}
	reply.Addresses = all
	return nil
}

// userError gives an allocation error its kind: unavailable if no address is free yet, and a conflict if the user must act.
func userError(err error) error {
	if _, ok := errors.AsType[*api.Error](err); ok || errors.Is(err, context.Canceled) {
		return err
	}
	kind := api.KindConflict
	if errors.Is(err, context.DeadlineExceeded) {
		kind = api.KindUnavailable
	}
	return &api.Error{Kind: kind, Text: err.Error()}
}

// addRoutes adds the gateways and routes of the interface to the reply.
func (e *Endpoints) addRoutes(ctx context.Context, req api.EndpointRequest, network networks.Network, reply *api.Endpoint) error {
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
