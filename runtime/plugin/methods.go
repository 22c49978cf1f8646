package plugin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/runtime"
)

// addressSpace is the driver's only address space.
const addressSpace = "weavemesh"

// Option keys of libnetwork (moby/moby, libnetwork/netlabel).
const (
	labelGeneric  = "com.docker.network.generic"
	labelIPv6     = "com.docker.network.enable_ipv6"
	labelInternal = "com.docker.network.internal"
	labelGateway  = "com.docker.network.gateway"
	labelName     = "com.docker.network.endpoint.name"
	requestType   = "RequestAddressType"
)

type (
	none struct{}

	poolRequest struct {
		Pool, SubPool string
		V6            bool
		Options       map[string]string
	}
	poolReply struct {
		PoolID, Pool string
		Data         map[string]string
	}
	addressRequest struct {
		PoolID, Address string
		Options         map[string]string
	}
	addressReply struct{ Address string }

	ipamData struct{ Pool string }

	networkRequest struct {
		NetworkID          string
		Options            map[string]any
		IPv4Data, IPv6Data []ipamData
	}
	allocateRequest struct {
		NetworkID          string
		Options            map[string]string
		IPv4Data, IPv6Data []ipamData
	}
	allocateReply struct{ Options map[string]string }

	interfaceData   struct{ Address, AddressIPv6, MacAddress string }
	endpointRequest struct {
		NetworkID, EndpointID, SandboxKey string
		Interface                         *interfaceData
		Options                           map[string]any
	}
	endpointReply struct {
		Interface *interfaceData `json:",omitempty"`
	}
)

func (s *Server) routes() http.Handler {
	mux := http.NewServeMux()
	fixed(mux, "Plugin.Activate", map[string][]string{"Implements": {"NetworkDriver", "IpamDriver"}})
	fixed(mux, "NetworkDriver.GetCapabilities", map[string]string{"Scope": "local", "ConnectivityScope": "global"})
	fixed(mux, "IpamDriver.GetCapabilities", none{})
	fixed(mux, "IpamDriver.GetDefaultAddressSpaces", map[string]string{"LocalDefaultAddressSpace": addressSpace, "GlobalDefaultAddressSpace": addressSpace})
	for _, path := range append([]string{"DiscoverNew", "DiscoverDelete"}, afterJoin...) {
		if path != finishMethod {
			fixed(mux, "NetworkDriver."+path, none{})
		}
	}
	mux.HandleFunc("POST /NetworkDriver."+finishMethod, s.finish)
	if s.yield != nil {
		mux.HandleFunc("POST "+yieldPath, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusAccepted)
			_ = http.NewResponseController(w).Flush() // the connection is closed next
			s.yield()
		})
	}
	for path, h := range map[string]http.HandlerFunc{
		"IpamDriver.RequestPool":    serve(s, s.requestPool),
		"IpamDriver.ReleasePool":    serve(s, s.releasePool),
		"IpamDriver.RequestAddress": serve(s, s.requestAddress),
		"IpamDriver.ReleaseAddress": serve(s, s.releaseAddress),

		"NetworkDriver.CreateNetwork":  serve(s, s.createNetwork),
		"NetworkDriver.DeleteNetwork":  serve(s, s.deleteNetwork),
		"NetworkDriver.CreateEndpoint": serve(s, s.createEndpoint),
		"NetworkDriver.DeleteEndpoint": serve(s, s.deleteEndpoint),
		"NetworkDriver.Join":           serve(s, s.join),
		"NetworkDriver.Leave":          serve(s, s.leave),
	} {
		mux.HandleFunc("POST /"+path, h)
	}
	if d, ok := s.driver.(Swarm); ok {
		s.addSwarmRoutes(mux, d)
	}
	return mux
}

func (s *Server) requestPool(ctx context.Context, r poolRequest) (reply poolReply, err error) {
	keys := usersKeys(r.Options)
	if refused := slices.DeleteFunc(slices.Clone(keys), runtime.IsForeignOption); len(refused) > 0 {
		return reply, fmt.Errorf("weave's IPAM driver has no options: leave out --ipam-opt %s", strings.Join(refused, ", "))
	}
	if len(keys) > 0 {
		s.log.Warn("weave's IPAM driver has no options, and ignores --ipam-opt", "options", strings.Join(keys, ", "))
	}
	req := PoolRequest{V6: r.V6}
	if req.Subnet, err = optional(r.Pool, netip.ParsePrefix); err != nil {
		return reply, fmt.Errorf("invalid subnet %q: %w", r.Pool, err)
	}
	if req.Range, err = optional(r.SubPool, netip.ParsePrefix); err != nil {
		return reply, fmt.Errorf("invalid range %q: %w", r.SubPool, err)
	}
	p, err := s.driver.RequestPool(ctx, req)
	if err != nil {
		return reply, err
	}
	// Docker insists on a gateway, but outbound traffic uses Docker's own bridge. The subnet's address serves, since no container can have
	// it.
	return poolReply{PoolID: p.ID, Pool: p.Subnet.String(), Data: map[string]string{labelGateway: p.Subnet.String()}}, nil
}

func (s *Server) releasePool(ctx context.Context, r addressRequest) (none, error) {
	return none{}, s.driver.ReleasePool(ctx, r.PoolID)
}

func (s *Server) requestAddress(ctx context.Context, r addressRequest) (addressReply, error) {
	want, err := optional(r.Address, netip.ParseAddr)
	if err != nil {
		return addressReply{}, fmt.Errorf("invalid address %q: %w", r.Address, err)
	}
	if r.Options[requestType] == labelGateway && want.IsValid() { // --gateway: nothing will use the address
		return addressReply{netip.PrefixFrom(want, want.BitLen()).String()}, nil
	}
	if d, ok := s.driver.(NamedAllocator); ok {
		got, err := d.RequestAddressFor(ctx, r.Options[labelName], r.PoolID, want.Unmap())
		return addressReply{got.String()}, err
	}
	got, err := s.driver.RequestAddress(ctx, r.PoolID, want.Unmap())
	return addressReply{got.String()}, err
}

func (s *Server) releaseAddress(ctx context.Context, r addressRequest) (none, error) {
	a, err := netip.ParseAddr(r.Address)
	if err != nil {
		return none{}, fmt.Errorf("invalid address %q: %w", r.Address, err)
	}
	return none{}, s.driver.ReleaseAddress(ctx, r.PoolID, a.Unmap())
}

func (s *Server) createNetwork(ctx context.Context, r networkRequest) (none, error) {
	n := Network{ID: r.NetworkID, Options: map[string]string{}}
	n.IPv6, _ = r.Options[labelIPv6].(bool)
	n.Internal, _ = r.Options[labelInternal].(bool)
	options, _ := r.Options[labelGeneric].(map[string]any)
	for key, value := range options {
		n.Options[key] = fmt.Sprint(value)
	}
	var err error
	if n.Subnets, err = subnets(r.IPv4Data, r.IPv6Data); err != nil {
		return none{}, err
	}
	return none{}, s.driver.CreateNetwork(ctx, n)
}

func (s *Server) deleteNetwork(ctx context.Context, r networkRequest) (none, error) {
	return none{}, s.driver.DeleteNetwork(ctx, r.NetworkID)
}

func (s *Server) createEndpoint(ctx context.Context, r endpointRequest) (endpointReply, error) {
	if r.Interface == nil {
		return endpointReply{}, errors.New("an endpoint without an interface")
	}
	if keys := usersKeys(r.Options); len(keys) > 0 { // a refusal would keep a container that has them from restarting
		s.log.Warn("weave has no such options for a container's connection to a network, and ignores --driver-opt",
			"options", strings.Join(keys, ", "), "network", r.NetworkID, "address", r.Interface.Address)
	}
	e := Endpoint{ID: r.EndpointID, Network: r.NetworkID}
	e.Interface, _ = r.Options[runtime.OptionInterface].(string)
	for _, text := range []string{r.Interface.Address, r.Interface.AddressIPv6} {
		if text == "" {
			continue
		}
		p, err := netip.ParsePrefix(text)
		if err != nil {
			return endpointReply{}, fmt.Errorf("invalid address %q: %w", text, err)
		}
		e.Addresses = append(e.Addresses, p)
	}
	if text := r.Interface.MacAddress; text != "" {
		mac, err := net.ParseMAC(text)
		if err != nil || len(mac) != len(e.MAC) {
			return endpointReply{}, fmt.Errorf("invalid MAC address %q", text)
		}
		e.MAC = runtime.MAC(mac)
	}
	mac, err := s.driver.CreateEndpoint(ctx, e)
	if err != nil || !e.MAC.IsZero() { // dockerd rejects a reply that repeats its own MAC address
		return endpointReply{}, err
	}
	return endpointReply{&interfaceData{MacAddress: mac.String()}}, nil
}

func (s *Server) deleteEndpoint(ctx context.Context, r endpointRequest) (none, error) {
	return none{}, s.driver.DeleteEndpoint(ctx, r.NetworkID, r.EndpointID)
}

func (s *Server) join(ctx context.Context, r endpointRequest) (joinReply, error) {
	j, err := s.driver.Join(ctx, r.NetworkID, r.EndpointID, r.SandboxKey)
	if d, ok := s.driver.(Finisher); ok {
		d.ExpectPorts(r.EndpointID, r.ports())
	}
	return j.reply(), err
}

func (s *Server) leave(ctx context.Context, r endpointRequest) (none, error) {
	return none{}, s.driver.Leave(ctx, r.NetworkID, r.EndpointID)
}

// usersKeys returns the sorted keys of the options that dockerd does not pass by itself.
func usersKeys[T any](options map[string]T) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(options)), runtime.IsEngineOption)
}

// optional parses text, or returns the zero value if text is empty.
func optional[T any](text string, parse func(string) (T, error)) (zero T, err error) {
	if text == "" {
		return zero, nil
	}
	return parse(text)
}

// addSwarmRoutes registers the methods that only a Swarm has.
func (s *Server) addSwarmRoutes(mux *http.ServeMux, d Swarm) {
	mux.HandleFunc("POST /NetworkDriver.AllocateNetwork", serve(s, func(ctx context.Context, r allocateRequest) (allocateReply, error) {
		all, err := subnets(r.IPv4Data, r.IPv6Data)
		if err != nil {
			return allocateReply{}, err
		}
		options, err := d.AllocateNetwork(ctx, Network{ID: r.NetworkID, Options: r.Options, Subnets: all})
		return allocateReply{options}, err
	}))
	mux.HandleFunc("POST /NetworkDriver.FreeNetwork", serve(s, func(ctx context.Context, r networkRequest) (none, error) {
		return none{}, d.FreeNetwork(ctx, r.NetworkID)
	}))
}

// subnets parses a network's IPv4 and IPv6 subnets.
func subnets(v4, v6 []ipamData) (out []netip.Prefix, err error) {
	for _, d := range slices.Concat(v4, v6) {
		p, err := netip.ParsePrefix(d.Pool)
		if err != nil {
			return nil, fmt.Errorf("invalid subnet %q: %w", d.Pool, err)
		}
		out = append(out, p)
	}
	return out, nil
}
