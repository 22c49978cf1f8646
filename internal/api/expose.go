package api

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"
)

// Exposer gives the host addresses on the network.
type Exposer interface {
	Expose(ctx context.Context, req ExposeRequest) (AttachReply, error)
	// Hide removes the host's addresses and the listed Ports. It never allocates.
	Hide(ctx context.Context, req ExposeRequest) (AttachReply, error)
	HostPrograms
}

// HostPrograms gives programs on the host access to the network.
type HostPrograms interface {
	// HostProxy starts a SOCKS5 and HTTP proxy at IP:PORT. An empty address stops it.
	HostProxy(ctx context.Context, at string) (string, error)
	// Ping sends one echo request to a name or address.
	Ping(ctx context.Context, host string) (netip.Addr, time.Duration, error)
	// Dial connects to a TCP port of a name or address. The caller closes the connection.
	Dial(ctx context.Context, host string, port uint16) (net.Conn, error)
}

// ExposeRequest lists the host's addresses, names and ports to add or remove.
type ExposeRequest struct {
	Addresses         []AddressSpec // at least one, except when hiding only Ports
	Names             []string      // for DNS
	WithoutMasquerade bool
	// Ports are services that forward between the host and the network. They are removed with the host's last address. A later entry for a
	// port replaces an earlier one. Hiding a port needs no target.
	Ports []PortService
}

func (s *Server) addExposeRoutes(mux router) {
	b := s.backends.Exposer
	mux.Handle("POST /expose", addressRoute(parseExpose, b.Expose))
	mux.Handle("DELETE /expose", s.hide)
	mux.Handle("POST /expose/{ip}/{len}", s.exposeOne)
	addHostRoutes(mux, b)
}

func (s *Server) hide(r *http.Request) (response, error) {
	req, err := parseHide(r.Form)
	if err != nil {
		return response{}, err
	}
	reply, err := s.backends.Exposer.Hide(r.Context(), req)
	if len(req.Addresses) == 0 { // only ports were hidden
		return noContent, err
	}
	return asText(renderAddresses(reply.Addresses)).with(reply.Warnings), err
}

// exposeOne serves the request that Weave Net's script makes after it has allocated the address.
func (s *Server) exposeOne(r *http.Request) (response, error) {
	spec, err := parseAddr(r.PathValue("ip") + "/" + r.PathValue("len"))
	if err != nil {
		return response{}, badIP(err)
	}
	plain, err := parseBool(r.Form, "skipNAT")
	if err != nil {
		return response{}, err
	}
	reply, err := s.backends.Exposer.Expose(r.Context(), ExposeRequest{Addresses: []AddressSpec{spec}, WithoutMasquerade: plain})
	if _, known := errors.AsType[*StatusError](err); err != nil && !known {
		err = fmt.Errorf("unable to expose: %w", err)
	}
	return noContent.with(reply.Warnings), err
}

func parseExpose(form url.Values) (ExposeRequest, error) {
	req := ExposeRequest{Names: form["fqdn"], WithoutMasquerade: form.Get("without-masquerade") == "true"}
	var err error
	if req.Ports, err = parsePorts(form, ParsePublication); err != nil {
		return req, err
	}
	req.Addresses, err = ParseAddresses(form["addr"])
	return req, err
}

// parseHide is like parseExpose, but accepts ports without addresses and without targets.
func parseHide(form url.Values) (req ExposeRequest, err error) {
	req.Ports, err = parsePorts(form, func(text string, imported bool) (PortService, error) {
		id, err := ParseServiceID(text)
		if err == nil && id.Name == "" {
			id.Import = imported
			return PortService{ServiceID: id}, nil
		}
		return ParsePublication(text, imported)
	})
	if err == nil && (len(form["addr"]) > 0 || len(req.Ports) == 0) {
		req.Addresses, err = ParseAddresses(form["addr"])
	}
	return req, err
}

func parsePorts(form url.Values, parse func(text string, imported bool) (PortService, error)) (list []PortService, err error) {
	for _, kind := range []string{"publish", "import"} {
		for _, text := range form[kind] {
			p, err := parse(text, kind == "import")
			if err != nil {
				return nil, BadRequest(err.Error())
			}
			list = append(list, p)
		}
	}
	return list, nil
}

// ParsePublication parses [ADDRESS:]PORT:HOST:PORT[/udp], with IPv6 addresses in brackets. Without ADDRESS, a port is published on all
// addresses of the host, or imported on all its overlay addresses.
func ParsePublication(text string, imported bool) (PortService, error) {
	invalid := fmt.Errorf("invalid port %q, should be [ADDRESS:]PORT:HOST:PORT[/udp]", text)
	rest, proto, _ := strings.Cut(text, "/")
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
	if strings.Contains(text, "/") {
		listen += "/" + proto
	}
	id, err := ParseServiceID(listen)
	if err != nil || id.Name != "" || CheckServiceTarget(target) != nil {
		return PortService{}, invalid
	}
	id.Import = imported
	return PortService{ServiceID: id, Targets: []string{target}, Published: true}, nil
}

// Expose gives the host addresses on the network. The form's keys are addr, fqdn, without-masquerade, publish and import.
func (c *Client) Expose(ctx context.Context, form url.Values) (string, error) {
	return c.post(ctx, "/expose", form)
}

// Hide undoes Expose.
func (c *Client) Hide(ctx context.Context, form url.Values) (string, error) {
	return c.do(ctx, http.MethodDelete, "/expose", form)
}
