package api

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The operations that put the host on its network.
var (
	// Expose gives the host addresses, names and ports.
	Expose = Op[ExposeRequest, AttachReply]{Route: "POST /expose"}
	// Hide removes the host's addresses and ports. It never allocates.
	Hide = Op[HideRequest, AttachReply]{Route: "DELETE /expose"}
	// ListJoined returns the host's interfaces in separate networks.
	ListJoined = Op[None, []Interface]{Route: "GET /expose/networks"}
	// SetHostProxy starts or stops the SOCKS5 and HTTP proxy for the host's programs.
	SetHostProxy = Op[HostProxyRequest, HostProxy]{Route: "POST /hostproxy"}
	// Ping sends one echo request.
	Ping = Op[Destination, Echo]{Route: "GET /ping/{host}"}
	// Dial connects to a TCP port. The caller closes the connection.
	Dial = Op[DialRequest, net.Conn]{Route: "POST /dial/{host}/{port}"}
	// GetDenial returns what denies this host's own packets to a destination, or "" if nothing does.
	GetDenial = Op[DenialRequest, string]{Route: "GET /denial/{host}"}
)

// ExposeRequest lists the host's addresses, names and ports to add.
type ExposeRequest struct {
	Addresses         []AddressSpec `form:"addr"` // none means one from the default subnet
	Names             []string      `form:"fqdn"` // for DNS
	WithoutMasquerade bool          `form:"without-masquerade,loose"`
	Networks          []string      `form:"network"` // networks to get an address in, instead of the default subnet
	HostPorts
}

// Complete adds the default address.
func (q *ExposeRequest) Complete() error {
	if len(q.Networks) == 0 {
		q.Addresses = orDefault(q.Addresses)
	}
	return nil
}

// HideRequest lists the host's addresses and ports to remove.
type HideRequest struct {
	Addresses []AddressSpec `form:"addr"` // none means the one from the default subnet, unless there are ports or networks
	Networks  []string      `form:"network"`
	HostPorts
}

// Complete adds the default address.
func (q *HideRequest) Complete() error {
	if len(q.Publish)+len(q.Import)+len(q.Networks) == 0 {
		q.Addresses = orDefault(q.Addresses)
	}
	return nil
}

// Ports is like HostPorts.Ports, but also accepts ports without targets.
func (q HideRequest) Ports() ([]PortService, error) {
	return q.parse(func(text string, imported bool) (PortService, error) {
		if id, err := ParseServiceID(text); err == nil && id.Name == "" {
			id.Import = imported
			return PortService{ServiceID: id}, nil
		}
		return ParsePublication(text, imported)
	})
}

// HostPorts are services that forward between the host and the network, in the syntax of ParsePublication. They are removed with the host's
// last address. A later entry for a port replaces an earlier one.
type HostPorts struct {
	Publish []string `form:"publish"`
	Import  []string `form:"import"`
}

// Ports returns the services.
func (h HostPorts) Ports() ([]PortService, error) { return h.parse(ParsePublication) }

func (h HostPorts) parse(one func(text string, imported bool) (PortService, error)) (list []PortService, err error) {
	for i, text := range slices.Concat(h.Publish, h.Import) {
		p, err := one(text, i >= len(h.Publish))
		if err != nil {
			return nil, err
		}
		list = append(list, p)
	}
	return list, nil
}

// ParsePublication parses [ADDRESS:]PORT:HOST:PORT[/udp], with IPv6 addresses in brackets. Without ADDRESS, a port is published on all
// addresses of the host, or imported on all its overlay addresses.
func ParsePublication(text string, imported bool) (PortService, error) {
	invalid := Invalid(fmt.Sprintf("invalid port %q, should be [ADDRESS:]PORT:HOST:PORT[/udp]", text))
	last := strings.LastIndexByte(text, ':') + 1 // HOST may be PROJECT/SERVICE
	port, proto, hasProto := strings.Cut(text[last:], "/")
	rest := text[:last] + port
	colon := strings.LastIndexByte(rest, ':')
	if colon < 0 {
		return PortService{}, invalid
	}
	if host := rest[:colon]; strings.HasSuffix(host, "]") { // an IPv6 address
		colon = strings.LastIndex(host, ":[")
	} else {
		colon = strings.LastIndexByte(host, ':')
	}
	if colon < 0 {
		return PortService{}, invalid
	}
	listen, target := rest[:colon], rest[colon+1:]
	if hasProto {
		listen += "/" + proto
	}
	id, err := ParseServiceID(listen)
	if err != nil || id.Name != "" || CheckServiceTarget(target) != nil || imported && strings.ContainsAny(target, "@/") {
		return PortService{}, invalid
	}
	id.Import = imported
	return PortService{ServiceID: id, Targets: []string{target}, Published: true}, nil
}

// HostProxyRequest is the request of SetHostProxy.
type HostProxyRequest struct {
	At      string `form:"at"`      // IP:PORT; "" stops the proxy
	Network string `form:"network"` // the only network to reach; "" means all
	Outside bool   `form:"outside"` // also reach what the host reaches
	Public  bool   `form:"public"`  // serve everybody, and not only the daemon's owner and root
	OrNext  bool   `form:"or-next"` // if the port is taken, use the next free one
}

// Complete checks the address.
func (q *HostProxyRequest) Complete() error {
	if _, err := netip.ParseAddrPort(q.At); err != nil && q.At != "" {
		return Invalid("invalid address " + strconv.Quote(q.At) + ", should be IP:PORT")
	}
	return nil
}

// HostProxy is the reply of SetHostProxy.
type HostProxy struct {
	At string // "" if no proxy runs
	Warnings
}

// Destination is a name or an address in the network.
type Destination struct {
	Host    string `form:"host"`
	Network string `form:"network"` // "" lets the daemon find it
}

// Echo is the answer to an echo request.
type Echo struct {
	From netip.Addr
	RTT  time.Duration
}

// DialRequest is the request of Dial.
type DialRequest struct {
	Destination
	Port uint16 `form:"port"`
}

// Complete checks the port.
func (q *DialRequest) Complete() error {
	if q.Port == 0 {
		return Invalid(`invalid port "0"`)
	}
	return nil
}

// DenialRequest is the request of GetDenial.
type DenialRequest struct {
	Destination
	Service string `form:"service"` // as in Flow
}
