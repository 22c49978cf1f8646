package api

import (
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// The operations on services, which forward ports out of the network (import) or into it (export).
var (
	// AddService adds a service. It warns about targets that are unreachable at present.
	AddService = Op[PortService, Warnings]{Route: "POST /service"}
	// AddProxiedService is like AddService for an export with the PROXY protocol.
	AddProxiedService = Op[ProxiedService, Warnings]{Route: "POST /service/proxied"}
	// BindService replaces a service's targets. Existing connections are kept, and so is its use of the PROXY protocol.
	BindService = Op[PortService, Warnings]{Route: "PUT /service"}
	// RemoveService removes a service.
	RemoveService = Op[ServiceRef, None]{Route: "DELETE /service"}
	// ListServices probes all targets. It warns about ports that cannot be forwarded at present.
	ListServices = Op[None, ServiceList]{Route: "GET /service"}
)

// ServiceRef selects a service.
type ServiceRef struct {
	ID ServiceID `form:"service,required"`
}

// ServiceList is the reply of ListServices.
type ServiceList struct {
	Targets []ServiceTarget
	Warnings
}

// ServiceID identifies a service of this host.
type ServiceID struct {
	Proto  string     // "tcp" or "udp"
	Name   string     // of an import; "" for exports and unnamed imports
	Addr   netip.Addr // the listen address; invalid = all addresses, and always with a Name
	Port   uint16     // for an import with a Name, 0 means the targets' port
	Import bool       `json:",omitempty"` // an import without a name
}

// Imported reports whether the service forwards out of the network.
func (id ServiceID) Imported() bool { return id.Import || id.Name != "" }

// String returns the service in the syntax of the command line.
func (id ServiceID) String() string {
	text := strconv.Itoa(int(id.Port))
	switch {
	case id.Name != "" && id.Port == 0:
		text = id.Name
	case id.Name != "":
		text = id.Name + ":" + text
	case id.Addr.IsValid():
		text = netip.AddrPortFrom(id.Addr, id.Port).String()
	}
	if id.Proto == "udp" {
		text += "/udp"
	}
	return text
}

// Set is like ParseServiceID.
func (id *ServiceID) Set(text string) (err error) {
	*id, err = ParseServiceID(text)
	return err
}

// PortService is a service and its targets. A target is HOST:PORT, where HOST is a name, a container or an address. In an
// export it may end in @HOST.
type PortService struct {
	ServiceID `form:"service,required"`
	Targets   []string `form:"target"` // at least one
	// Network is the network of an export's targets. In a request, "" lets the daemon find it; after that it is the default network.
	Network   string `form:"network" json:",omitempty"`
	Published bool   `json:",omitempty"` // created by `weave expose`, and removed with the host's last address
	// ProxyProtocol is set if each connection to a target begins with a PROXY header. Only AddProxiedService sets it.
	ProxyProtocol bool `json:",omitempty"`
}

// Complete checks the targets.
func (s *PortService) Complete() error {
	if len(s.Targets) == 0 {
		return Invalid("error: must supply a target parameter")
	}
	if s.Imported() && s.Network != "" {
		return Invalid("an import is for the default network, so it takes no --network; containers of other networks reach its targets directly")
	}
	for i, text := range s.Targets {
		if err := CheckServiceTarget(text); err != nil {
			return err
		}
		if s.Imported() && strings.Contains(text, "@") {
			return Invalid("the target " + text + " of an import is outside the network, so it takes no @HOST; give NAME:PORT or ADDRESS:PORT")
		}
		if s.Imported() && strings.Contains(text, "/") {
			return Invalid("the target " + text + " of an import is outside the network; give NAME:PORT or ADDRESS:PORT")
		}
		if slices.Contains(s.Targets[:i], text) {
			return Invalid("target " + text + " is given twice")
		}
	}
	return nil
}

// ProxiedService is the request of AddProxiedService.
type ProxiedService struct{ PortService }

// Complete checks that the service can have a PROXY header, and sets ProxyProtocol.
func (s *ProxiedService) Complete() error {
	if s.Imported() {
		return Invalid("the PROXY protocol is for exports, and " + s.String() + " is an import; give a port of the host, [ADDRESS:]PORT")
	}
	if s.Proto != "tcp" {
		return Invalid("weave sends the PROXY header only over TCP, and the service " + s.String() + " uses UDP; export it without --proxy-protocol")
	}
	s.ProxyProtocol = true
	return s.PortService.Complete()
}

// ServiceTarget is a service and one of its target addresses, as shown by list and report.
type ServiceTarget struct {
	Kind    string // "export" or "import"
	Proto   string
	At      string // the service as users write it, without the protocol
	Target  string // as the user wrote it
	Address string // "" if the target does not resolve
	State   string // "up", "down" or "unknown"
	Network string `json:",omitempty"` // as in PortService
	Reason  string `json:",omitempty"` // why the target is down, if more is known than that it does not answer
	// Spare is set if the target is judged by its addresses of the other IP version. It is then no problem that this one is down.
	Spare bool `json:",omitempty"`
	// ProxyProtocol is as in PortService.
	ProxyProtocol bool `json:",omitempty"`
}

// ParseServiceID parses an export, [ADDRESS:]PORT[/udp], or an import, NAME[:PORT][/udp]. PORT/udp may be written udp/PORT.
func ParseServiceID(text string) (ServiceID, error) {
	invalid := Invalid("invalid service " + strconv.Quote(text) + ", should be [ADDRESS:]PORT[/udp] or NAME[:PORT][/udp]")
	rest, proto, given := strings.Cut(ProtocolLast(text), "/")
	id := ServiceID{Proto: proto}
	if !given {
		id.Proto = "tcp"
	}
	if id.Proto != "tcp" && id.Proto != "udp" {
		return id, invalid
	}
	if port, ok := parsePort(rest); ok {
		id.Port = port
		return id, nil
	}
	if at, err := netip.ParseAddrPort(rest); err == nil {
		if id.Addr, id.Port = at.Addr().Unmap(), at.Port(); id.Port == 0 || id.Addr.IsMulticast() || id.Addr.Zone() != "" {
			return id, invalid
		}
		return id, nil
	}
	name, text, given := strings.Cut(rest, ":")
	port, ok := parsePort(text)
	if given && !ok {
		return id, invalid
	}
	if _, isAddress := parseIP(name); isAddress || !validHost(name) || strings.Trim(name, "0123456789") == "" {
		return id, invalid
	}
	id.Name, id.Port = name, port
	return id, nil
}

// CheckServiceTarget returns an error unless text is a valid HOST:PORT.
func CheckServiceTarget(text string) error {
	host, port, err := net.SplitHostPort(text)
	if _, ok := parsePort(port); err != nil || !ok || !validContainer(host) {
		return Invalid("invalid target " + strconv.Quote(text) + ", should be CONTAINER:PORT, NAME:PORT or ADDRESS:PORT")
	}
	return nil
}
