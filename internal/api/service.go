package api

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// PortServices forwards ports of the host out of the network (import) or into it (export).
type PortServices interface {
	// AddService adds a service. It warns about targets that are currently unreachable.
	AddService(ctx context.Context, s PortService) (warnings []string, err error)
	// BindService replaces a service's targets. Existing connections are kept.
	BindService(ctx context.Context, s PortService) (warnings []string, err error)
	RemoveService(ctx context.Context, id ServiceID) error
	// SurveyServices probes all targets. It warns about ports that cannot be forwarded at present.
	SurveyServices(ctx context.Context) (list []ServiceTarget, warnings []string)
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

// PortService is a service and its targets. A target is HOST:PORT, where HOST is a name, a container or an address.
type PortService struct {
	ServiceID
	Targets   []string // at least one
	Published bool     `json:",omitempty"` // created by `weave expose`, and removed with the host's last address
}

// ServiceTarget is a service and one of its target addresses, as shown by list and report.
type ServiceTarget struct {
	Kind    string // "export" or "import"
	Proto   string
	At      string // the service as users write it, without the protocol
	Target  string // as the user wrote it
	Address string // "" if the target does not resolve
	State   string // "up", "down" or "unknown"
}

// ParseServiceID parses an export, [ADDRESS:]PORT[/udp], or an import, NAME[:PORT][/udp].
func ParseServiceID(text string) (ServiceID, error) {
	invalid := BadRequest("invalid service " + strconv.Quote(text) + ", should be [ADDRESS:]PORT[/udp] or NAME[:PORT][/udp]")
	rest, proto, given := strings.Cut(text, "/")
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
	if _, ok := parsePort(port); err != nil || !ok || !validHost(host) {
		return BadRequest("invalid target " + strconv.Quote(text) + ", should be CONTAINER:PORT, NAME:PORT or ADDRESS:PORT")
	}
	return nil
}

// serviceRoute returns a handler that takes the parameters service and target (repeatable).
func serviceRoute(change func(context.Context, PortService) ([]string, error)) handler {
	return func(r *http.Request) (response, error) {
		id, err := ParseServiceID(r.Form.Get("service"))
		if err != nil {
			return response{}, err
		}
		targets := r.Form["target"]
		if len(targets) == 0 {
			return response{}, BadRequest("error: must supply a target parameter")
		}
		for i, text := range targets {
			if err := CheckServiceTarget(text); err != nil {
				return response{}, err
			}
			if slices.Contains(targets[:i], text) {
				return response{}, BadRequest("target " + text + " is given twice")
			}
		}
		warnings, err := change(r.Context(), PortService{ServiceID: id, Targets: targets})
		return noContent.with(warnings), err
	}
}

func (s *Server) addServiceRoutes(mux router) {
	b := s.backends.Services
	mux.Handle("POST /service", serviceRoute(b.AddService))
	mux.Handle("PUT /service", serviceRoute(b.BindService))
	mux.Handle("DELETE /service", func(r *http.Request) (response, error) {
		id, err := ParseServiceID(r.Form.Get("service"))
		if err != nil {
			return response{}, err
		}
		return noContent, b.RemoveService(r.Context(), id)
	})
	mux.Handle("GET /service", func(r *http.Request) (response, error) {
		list, warnings := b.SurveyServices(r.Context())
		return asText(RenderServices(list)).with(warnings), nil
	})
}

// RenderServices returns the output of `weave service list`: kind, protocol, service, target, address, state.
func RenderServices(list []ServiceTarget) string {
	var b strings.Builder
	for _, t := range list {
		fmt.Fprintf(&b, "%s %s %s %s %s %s\n", t.Kind, t.Proto, t.At, t.Target, cmp.Or(t.Address, "-"), t.State)
	}
	return b.String()
}

// Services fetches the output of `weave service list`.
func (c *Client) Services(ctx context.Context) (string, error) {
	return c.get(ctx, "/service")
}

// AddService adds a service. service and targets use the syntax of the command line.
func (c *Client) AddService(ctx context.Context, service string, targets []string) error {
	return errorOf(c.post(ctx, "/service", url.Values{"service": {service}, "target": targets}))
}

// BindService replaces a service's targets.
func (c *Client) BindService(ctx context.Context, service string, targets []string) error {
	return errorOf(c.do(ctx, http.MethodPut, "/service", url.Values{"service": {service}, "target": targets}))
}

// RemoveService removes a service.
func (c *Client) RemoveService(ctx context.Context, service string) error {
	return errorOf(c.do(ctx, http.MethodDelete, "/service", url.Values{"service": {service}}))
}
