package netavark

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/runtime"
)

// Version is the version of the plugin protocol.
const Version = "1.0.0"

// maxInput limits the input, in bytes. Labels and port mappings take a few kilobytes.
const maxInput = 1 << 20

// Request describes a container's membership in a network.
type Request struct {
	Container string // ID
	Name      string // of the container or its pod
	Network   Network
	Interface string // name in the container
	Addresses []netip.Addr
	MAC       runtime.MAC // zero: any
	Aliases   []string
	Ports     json.RawMessage // published ports, in Podman's format
	Ignored   []string        // keys of the options in --network NAME:KEY=VALUE that Podman leaves to the driver, which has none
}

// PublishedPorts returns Ports with one element for each port and protocol.
func (r Request) PublishedPorts() (list []runtime.PublishedPort, err error) {
	if r.Ports == nil {
		return nil, nil
	}
	var mappings []struct {
		Host      string `json:"host_ip"`
		HostPort  uint16 `json:"host_port"`
		Port      uint16 `json:"container_port"`
		Range     uint16 `json:"range"`
		Protocols string `json:"protocol"`
	}
	if err := json.Unmarshal(r.Ports, &mappings); err != nil {
		return nil, fmt.Errorf("read the published ports: %w", err)
	}
	for _, m := range mappings {
		host, _ := netip.ParseAddr(m.Host) // "" stands for all addresses
		for proto := range strings.SplitSeq(m.Protocols, ",") {
			for i := range max(m.Range, 1) {
				list = append(list, runtime.PublishedPort{Proto: proto, Port: m.Port + i, Host: host, HostPort: m.HostPort + i})
			}
		}
	}
	return list, nil
}

type wireRequest struct {
	ContainerID    string          `json:"container_id"`
	ContainerName  string          `json:"container_name"`
	PortMappings   json.RawMessage `json:"port_mappings"`
	Network        Network         `json:"network"`
	NetworkOptions struct {
		Aliases       []string          `json:"aliases"`
		InterfaceName string            `json:"interface_name"`
		StaticIPs     []netip.Addr      `json:"static_ips"`
		StaticMAC     string            `json:"static_mac"`
		Options       map[string]string `json:"options"`
	} `json:"network_options"`
}

// ReadNetwork reads the input of create.
func ReadNetwork(r io.Reader) (Network, error) { return read[Network](r) }

// ReadRequest reads the input of setup and teardown.
func ReadRequest(r io.Reader) (Request, error) {
	w, err := read[wireRequest](r)
	if err != nil {
		return Request{}, err
	}
	o := w.NetworkOptions
	req := Request{Container: w.ContainerID, Name: w.ContainerName, Network: w.Network, Interface: o.InterfaceName, Aliases: o.Aliases}
	req.Ignored = slices.DeleteFunc(slices.Sorted(maps.Keys(o.Options)), runtime.IsEngineOption)
	if string(w.PortMappings) != "null" && string(w.PortMappings) != "[]" {
		req.Ports = w.PortMappings
	}
	if req.Container == "" || req.Interface == "" {
		return req, errors.New("a container without an id or without a name for its interface")
	}
	for _, a := range o.StaticIPs {
		if !slices.Contains(req.Addresses, a.Unmap()) { // Podman's Docker API repeats the address that Compose asks for
			req.Addresses = append(req.Addresses, a.Unmap())
		}
	}
	if o.StaticMAC != "" {
		mac, err := net.ParseMAC(o.StaticMAC)
		if err != nil || len(mac) != len(req.MAC) {
			return req, fmt.Errorf("invalid MAC address %q", o.StaticMAC)
		}
		req.MAC = runtime.MAC(mac)
	}
	// Podman adds the container's short ID as an alias.
	req.Aliases = slices.DeleteFunc(req.Aliases, func(a string) bool { return len(a) >= 12 && strings.HasPrefix(req.Container, a) })
	return req, nil
}

func read[T any](r io.Reader) (T, error) {
	var v T
	if err := json.NewDecoder(io.LimitReader(r, maxInput)).Decode(&v); err != nil {
		return v, fmt.Errorf("read what Podman says (is this run by Podman?): %w", err)
	}
	return v, nil
}

// Status describes what a container got.
type Status struct {
	Interface   string
	MAC         string
	Addresses   []netip.Prefix
	Subnets     []runtime.NetworkSubnet // of the network, for their gateways
	NameServers []netip.Addr
	Search      []string
}

type (
	wireStatus struct {
		Search      []string                 `json:"dns_search_domains"`
		NameServers []netip.Addr             `json:"dns_server_ips"`
		Interfaces  map[string]wireInterface `json:"interfaces"`
	}
	wireInterface struct {
		MAC     string        `json:"mac_address"`
		Subnets []wireAddress `json:"subnets"`
	}
	wireAddress struct {
		IPNet   netip.Prefix `json:"ipnet"`
		Gateway netip.Addr   `json:"gateway"`
	}
)

// MarshalJSON encodes the answer to the setup command.
func (s Status) MarshalJSON() ([]byte, error) {
	in := wireInterface{MAC: s.MAC, Subnets: []wireAddress{}}
	for _, a := range s.Addresses {
		subnet := runtime.NetworkSubnet{Prefix: a}
		if i := slices.IndexFunc(s.Subnets, func(o runtime.NetworkSubnet) bool { return o.Prefix.Contains(a.Addr()) }); i >= 0 {
			subnet = s.Subnets[i]
		}
		in.Subnets = append(in.Subnets, wireAddress{a, GatewayOf(subnet)})
	}
	return json.Marshal(wireStatus{
		Search: append([]string{}, s.Search...), NameServers: append([]netip.Addr{}, s.NameServers...), Interfaces: map[string]wireInterface{s.Interface: in},
	})
}

// Info returns the answer to the info command.
func Info(version string) any {
	return map[string]string{"version": version, "api_version": Version}
}

// Refusal returns err in the format that netavark and Podman read.
func Refusal(err error) any { return map[string]string{"error": err.Error()} }
