package netavark

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"weave.example/weave/runtime"
)

// ipamDriver is the IPAM driver of weave's networks. With no driver, or with host-local, Podman would allocate the addresses itself.
const ipamDriver = "weave"

// Network is Podman's configuration of a network. Unknown fields are returned unchanged by Created.
type Network struct {
	runtime.EngineNetwork
	IPv6   bool // an IPv6 subnet is requested
	NoDNS  bool // --disable-dns
	fields map[string]json.RawMessage
	given  []wireSubnet // Subnets as Podman wrote them
}

// wireNetwork holds the JSON fields of a network that this package reads.
type wireNetwork struct {
	Name        string            `json:"name"`
	ID          string            `json:"id"`
	Driver      string            `json:"driver"`
	Subnets     []wireSubnet      `json:"subnets"`
	IPv6Enabled bool              `json:"ipv6_enabled"`
	Internal    bool              `json:"internal"`
	DNSEnabled  bool              `json:"dns_enabled"`
	Labels      map[string]string `json:"labels"`
	Options     map[string]string `json:"options"`
	IPAMOptions map[string]string `json:"ipam_options"`
	DNSServers  []string          `json:"network_dns_servers"`
	Routes      []json.RawMessage `json:"routes"`
	Interface   string            `json:"network_interface"`
}

type wireSubnet struct {
	Subnet     netip.Prefix `json:"subnet"`
	Gateway    netip.Addr   `json:"gateway,omitzero"`
	LeaseRange *leaseRange  `json:"lease_range,omitempty"`
}

// leaseRange is the part of a subnet from which containers get addresses. Either end may be missing.
type leaseRange struct {
	Start *netip.Addr `json:"start_ip,omitempty"`
	End   *netip.Addr `json:"end_ip,omitempty"`
}

// UnmarshalJSON reads a network's configuration.
func (n *Network) UnmarshalJSON(text []byte) error {
	var w wireNetwork
	if err := json.Unmarshal(text, &w); err != nil {
		return err
	}
	*n = Network{IPv6: w.IPv6Enabled, NoDNS: !w.DNSEnabled, given: w.Subnets, EngineNetwork: runtime.EngineNetwork{
		ID: w.ID, Name: w.Name, Driver: w.Driver, IPAM: w.IPAMOptions["driver"], Options: w.Options, Labels: w.Labels, Internal: w.Internal,
	}}
	switch {
	case w.Name == "" || w.ID == "":
		return errors.New("a network without a name or id")
	case len(w.Routes) > 0:
		return errors.New("networks of weave have no routes of their own: leave out --route")
	case len(w.DNSServers) > 0:
		return errors.New("weave's name server forwards to the host's name servers: leave out --dns")
	case w.Interface != "":
		return errors.New("networks of weave have no interface of their own on the host: leave out --interface-name")
	}
	for _, s := range w.Subnets {
		out := runtime.NetworkSubnet{Prefix: s.Subnet.Masked(), Gateway: s.Gateway.Unmap()}
		if s.LeaseRange != nil {
			var err error
			if out.Range, err = s.LeaseRange.prefix(out.Prefix); err != nil {
				return err
			}
		}
		n.Subnets = append(n.Subnets, out)
	}
	return json.Unmarshal(text, &n.fields)
}

// CheckNew returns an error if a network that a user creates asks for addresses in a way that would have no effect.
func (n *Network) CheckNew() error {
	if !slices.Contains([]string{"", "default", "host-local", ipamDriver, "weavemesh"}, n.IPAM) {
		return fmt.Errorf("weave allocates the addresses of its networks: leave out --ipam-driver %s", n.IPAM)
	}
	return nil
}

// prefix converts the range back to the prefix of --ip-range. Podman leaves out its first address and, for IPv4, its last.
func (r leaseRange) prefix(subnet netip.Prefix) (netip.Prefix, error) {
	if r.Start == nil || r.End == nil {
		return netip.Prefix{}, errors.New("an address range needs a first and a last address")
	}
	first, last := r.Start.Unmap(), r.End.Unmap()
	for bits := first.BitLen(); bits >= subnet.Bits(); bits-- {
		p := netip.PrefixFrom(first, bits).Masked()
		if !p.Contains(last) {
			continue
		}
		if p.Addr() == first || p.Addr().Next() == first {
			return p, nil
		}
		break
	}
	return netip.Prefix{}, fmt.Errorf("the range from %s to %s is no subnet: write it as one, --ip-range ADDRESS/LENGTH", first, last)
}

// GatewayOf returns the gateway that Podman shows for a subnet: its own, or else its first address, which is Podman's default. Nothing
// routes through it. Without one, Podman's Docker API answers "<nil>" or an error, and current clients fail.
func GatewayOf(s runtime.NetworkSubnet) netip.Addr {
	return cmp.Or(s.Gateway, s.Prefix.Masked().Addr().Next())
}

// Created returns the configuration for Podman to store: the original with the chosen subnets.
func (n *Network) Created(subnets []runtime.NetworkSubnet) ([]byte, error) {
	fields := map[string]any{}
	for name, value := range n.fields {
		fields[name] = value
	}
	old := map[netip.Prefix]wireSubnet{}
	for _, s := range n.given {
		old[s.Subnet.Masked()] = s
	}
	all := make([]wireSubnet, len(subnets))
	hasIPv6 := false
	for i, s := range subnets {
		all[i] = old[s.Prefix]
		all[i].Subnet, all[i].Gateway = s.Prefix, GatewayOf(runtime.NetworkSubnet{Prefix: s.Prefix, Gateway: cmp.Or(all[i].Gateway, s.Gateway)})
		hasIPv6 = hasIPv6 || s.Prefix.Addr().Is6()
	}
	fields["subnets"], fields["ipv6_enabled"], fields["dns_enabled"] = all, hasIPv6, !n.NoDNS
	fields["ipam_options"] = map[string]string{"driver": ipamDriver}
	return json.Marshal(fields)
}
