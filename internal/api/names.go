package api

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Extern is the owner ID of names that belong to no container.
const Extern = "weave:extern"

// Names registers DNS names. It silently skips names outside the domain.
type Names interface {
	AddName(ctx context.Context, req NameRequest) error
	// RemoveName removes all matching names. An empty field of the request matches everything.
	RemoveName(ctx context.Context, req NameRequest) error
	// Lookup returns the IPv4 addresses of a name in the network. It is for hosts that cannot query the name server because it listens only
	// on the overlay. ok is false if the host can query it.
	Lookup(ctx context.Context, name string) (addrs []netip.Addr, ok bool)
	// NameServer returns the domain and the name server's address for containers.
	NameServer() (domain string, at netip.AddrPort)
	// HostNameServer returns the name server's address for programs on the host.
	HostNameServer() netip.AddrPort
}

// NameRequest selects names to add or remove.
type NameRequest struct {
	Target   string // a container ID, an attach target, Extern, or "" for any
	Known    bool   // Target must exist on this host; otherwise it is an arbitrary owner ID
	Addrs    []netip.Addr
	Name     string // "" = the target's own name when adding, any name when removing
	Services []ServiceSpec
}

// ServiceSpec is a port to publish in SRV records.
type ServiceSpec struct {
	Name, Proto string
	Port        uint16
}

// DNS describes the name server and its entries.
type DNS struct {
	Domain   string
	Upstream []string
	Address  string
	TTL      int // seconds
	Entries  []DNSEntry
}

// DNSEntry is a name with one address.
type DNSEntry struct {
	Hostname    string
	Origin      string // name of a peer
	ContainerID string
	Address     string
	Version     int
	Tombstone   int64  // time of removal in seconds since 1970; 0 = live
	Health      string `json:",omitempty"` // of the container, as in Interface
}

func (s *Server) addNameRoutes(mux router) {
	b := s.backends.Names
	address := func() netip.AddrPort {
		_, at := b.NameServer()
		return at
	}
	mux.Handle("GET /domain", textRoute(func() string {
		domain, _ := b.NameServer()
		return domain
	}))
	mux.Handle("GET /dns-address", textRoute(func() string { return address().Addr().String() }))
	mux.Handle("GET /dns-address-port", textRoute(func() string { return address().String() }))
	mux.Handle("GET /dns-host-address-port", textRoute(func() string { return b.HostNameServer().String() }))
	mux.Handle("GET /lookup/{name}", func(r *http.Request) (response, error) {
		addrs, ok := b.Lookup(r.Context(), r.PathValue("name"))
		if !ok {
			return response{}, &StatusError{Code: http.StatusNotFound, Text: notFoundText}
		}
		return asText(lines(Texts(addrs))), nil
	})
	mux.Handle("PUT /name", nameRoute(b.AddName))
	mux.Handle("PUT /name/{container}/{ip}", nameRoute(b.AddName))
	for _, path := range []string{"", "/{container}", "/{container}/{ip}"} {
		mux.Handle("DELETE /name"+path, nameRoute(b.RemoveName))
	}
	mux.Handle("GET /name", s.nameList)
}

// nameRoute returns a handler that takes a request from its path, or from the parameters target, fqdn, addr (repeatable) and service
// (repeatable, NAME/PROTO/PORT).
func nameRoute(act func(context.Context, NameRequest) error) handler {
	return func(r *http.Request) (_ response, err error) {
		req := NameRequest{Target: r.PathValue("container"), Name: r.Form.Get("fqdn")}
		if req.Target == "" {
			req.Target, req.Known = r.Form.Get("target"), true
		}
		addrs := slices.Clone(r.Form["addr"])
		if ip := r.PathValue("ip"); ip != "" {
			addrs = append(addrs, ip)
		}
		if req.Addrs, err = parseEach(addrs, netip.ParseAddr); err != nil {
			return response{}, badIP(err)
		}
		if req.Services, err = parseEach(r.Form["service"], ParseService); err != nil {
			return response{}, err
		}
		return noContent, act(r.Context(), req)
	}
}

// ParseService parses NAME/PROTO/PORT or PROTO/PORT.
func ParseService(text string) (ServiceSpec, error) {
	parts := strings.Split(text, "/")
	if len(parts) == 2 {
		parts = append([]string{""}, parts...)
	}
	if len(parts) == 3 {
		if port, ok := parsePort(parts[2]); ok {
			return ServiceSpec{Name: parts[0], Proto: parts[1], Port: port}, nil
		}
	}
	return ServiceSpec{}, BadRequest("invalid service " + strconv.Quote(text) + ", should be [NAME/]PROTO/PORT such as http/tcp/80")
}

func (s *Server) nameList(*http.Request) (response, error) {
	entries := []DNSEntry{}
	if s.backends.Reporter != nil {
		if d := s.backends.Reporter.Report().DNS; d != nil {
			entries = append(entries, d.Entries...)
		}
	}
	return asJSON(entries, ""), nil
}

// renderNames writes the dns section of status.
func renderNames(line func(label, value string), d *DNS) {
	alive := 0
	for _, e := range d.Entries {
		if e.Tombstone == 0 {
			alive++
		}
	}
	line("Domain", d.Domain)
	line("Upstream", list(d.Upstream))
	line("TTL", fmt.Sprint(d.TTL))
	line("Entries", fmt.Sprint(alive))
	if d.Address != "" {
		line("Address", d.Address)
	}
}

// RenderNames returns the output of `weave status dns`: one line per entry, sorted by name, without the domain.
func RenderNames(r Report) string {
	if r.DNS == nil {
		return ""
	}
	var b strings.Builder
	for _, e := range r.DNS.Entries {
		if e.Tombstone != 0 {
			continue
		}
		host := strings.TrimSuffix(e.Hostname, ".")
		if cut := len(host) + 1 - len(r.DNS.Domain); cut > 0 && strings.EqualFold(host[cut:]+".", r.DNS.Domain) {
			host = host[:cut-1]
		}
		fmt.Fprintf(&b, "%-12s %-15s %-12.12s %s%s\n", host, e.Address, e.ContainerID, e.Origin, healthMark(e.Health))
	}
	return b.String()
}

// NameServer fetches the name server's address for containers, and the domain.
func (c *Client) NameServer(ctx context.Context) (address, domain string, err error) {
	return c.nameServer(ctx, "/dns-address-port")
}

// HostNameServer is like NameServer, for programs on the host.
func (c *Client) HostNameServer(ctx context.Context) (address, domain string, err error) {
	return c.nameServer(ctx, "/dns-host-address-port")
}

func (c *Client) nameServer(ctx context.Context, path string) (address, domain string, err error) {
	// Ask for the domain first: every release has that route, so its absence means --no-dns.
	if domain, err = c.get(ctx, "/domain"); err != nil {
		return "", "", err
	}
	address, err = c.get(ctx, path)
	return address, domain, err
}

// AddNames registers names. params are the form values that nameRoute reads.
func (c *Client) AddNames(ctx context.Context, params map[string][]string) error {
	return errorOf(c.do(ctx, http.MethodPut, "/name", params))
}

// RemoveNames removes names.
func (c *Client) RemoveNames(ctx context.Context, params map[string][]string) error {
	return errorOf(c.do(ctx, http.MethodDelete, "/name", params))
}

// Lookup fetches a name's addresses from the daemon, one per line. A StatusError with code 404 means that the caller should query the name
// server instead.
func (c *Client) Lookup(ctx context.Context, name string) (string, error) {
	return c.get(ctx, "/lookup/"+url.PathEscape(name))
}
