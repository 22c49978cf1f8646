package api

import (
	"context"
	"crypto/ecdh"
	"encoding/base64"
	"fmt"
	"math"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// The routes take a client's name as a form field, because ServeMux would rewrite a path with a name such as "..".
func (s *Server) addClientRoutes(mux router) {
	b := s.backends.Clients
	mux.Handle("POST /client", s.addClient)
	mux.Handle("GET /client", func(*http.Request) (response, error) {
		return asJSON(append([]ClientStatus{}, b.ListClients()...), "\n"), nil
	})
	mux.Handle("DELETE /client", clientRoute(func(r *http.Request, name string) error { return b.RemoveClient(r.Context(), name) }))
	mux.Handle("POST /client/disable", clientRoute(func(r *http.Request, name string) error { return b.DisableClient(r.Context(), name) }))
	mux.Handle("POST /client/enable", clientRoute(func(r *http.Request, name string) error {
		if !r.Form.Has("expires") {
			return b.EnableClient(r.Context(), name, nil)
		}
		lifetime, err := ParseLifetime(r.Form.Get("expires"))
		if err != nil {
			return err
		}
		return b.EnableClient(r.Context(), name, &lifetime)
	}))
}

var errNoClientName = BadRequest("the client's name is missing")

// clientRoute returns a handler that changes the client in the parameter name.
func clientRoute(change func(r *http.Request, name string) error) handler {
	return func(r *http.Request) (response, error) {
		name := r.Form.Get("name")
		if name == "" {
			return response{}, errNoClientName
		}
		return noContent, change(r, name)
	}
}

// clientReply is the JSON form of a ClientConfig. It has the key in base64, like a configuration file.
type clientReply struct {
	ClientConfig
	HostKey []byte
}

func (s *Server) addClient(r *http.Request) (response, error) {
	req, err := parseClientRequest(r.Form)
	if err != nil {
		return response{}, err
	}
	cfg, err := s.backends.Clients.AddClient(r.Context(), req)
	return asJSON(clientReply{cfg, cfg.HostKey[:]}, "\n"), err
}

// parseClientRequest parses the parameters of POST /client.
func parseClientRequest(form url.Values) (req ClientRequest, err error) {
	if req.Name = form.Get("name"); req.Name == "" {
		return req, errNoClientName
	}
	if req.PublicKey, err = ParsePublicKey(form.Get("public-key")); err != nil {
		return req, err
	}
	if req.Exit, err = parseBool(form, "exit"); err != nil {
		return req, err
	}
	if form.Has("subnet") {
		if req.Subnet, err = ParseClientSubnet(form.Get("subnet")); err != nil {
			return req, err
		}
	}
	if req.Routes, err = parseEach(form["route"], ParseClientSubnet); err != nil {
		return req, err
	}
	if form.Has("expires") {
		req.Lifetime, err = ParseLifetime(form.Get("expires"))
	}
	return req, err
}

// ParsePublicKey parses a WireGuard public key in base64. The error does not quote text, which may be a private key given by mistake.
func ParsePublicKey(text string) ([32]byte, error) {
	raw, err := base64.StdEncoding.Strict().DecodeString(strings.TrimSpace(text))
	if err != nil || len(raw) != 32 {
		return [32]byte{}, BadRequest("invalid public key, should be 44 characters of base64, as 'wg pubkey' prints them")
	}
	// With a point of low order, the shared secret is zero for every private key. Neither constructor fails for 32 bytes.
	public, _ := ecdh.X25519().NewPublicKey(raw)
	private, _ := ecdh.X25519().NewPrivateKey(make([]byte, 32))
	if _, err := private.ECDH(public); err != nil {
		return [32]byte{}, BadRequest("invalid public key: it belongs to no private key")
	}
	return [32]byte(raw), nil
}

// ParseClientSubnet parses the subnet of a client, or one of a site behind it.
func ParseClientSubnet(text string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(text)
	switch {
	case err != nil || p.Addr().Is4In6():
		return netip.Prefix{}, BadRequest(fmt.Sprintf("invalid subnet %q, should be ADDRESS/LENGTH, such as 192.168.7.0/24", text))
	case p != p.Masked():
		return netip.Prefix{}, BadRequest(fmt.Sprintf("invalid subnet %q: that is an address in %s", text, p.Masked()))
	}
	return p, nil
}

// lifetimeSyntax splits a lifetime into weeks, days and the rest.
var lifetimeSyntax = regexp.MustCompile(`^(?:([0-9.]+)w)?(?:([0-9.]+)d)?([0-9.].*)?$`)

// ParseLifetime parses the time until a client expires: "never", for which it returns zero, or at least a second in the syntax of
// time.ParseDuration, which weeks and days may precede, as in "2w" or "1d12h".
func ParseLifetime(text string) (time.Duration, error) {
	if text == "never" {
		return 0, nil
	}
	invalid := BadRequest(fmt.Sprintf("invalid time %q, should be a second or more, such as 90s, 12h, 30d or 2w, or never", text))
	m := lifetimeSyntax.FindStringSubmatch(text)
	if m == nil {
		return 0, invalid
	}
	var total time.Duration
	for i, unit := range []struct {
		suffix string
		factor time.Duration
	}{{"h", 7 * 24}, {"h", 24}, {"", 1}} {
		if m[i+1] == "" {
			continue
		}
		d, err := time.ParseDuration(m[i+1] + unit.suffix)
		if err != nil {
			return 0, invalid
		}
		if d > (math.MaxInt64-total)/unit.factor {
			return 0, BadRequest(fmt.Sprintf("the time %q is too long: write never", text))
		}
		total += d * unit.factor
	}
	if total < time.Second {
		return 0, invalid
	}
	return total, nil
}

// formatLifetime is the inverse of ParseLifetime.
func formatLifetime(d time.Duration) string {
	if d == 0 {
		return "never"
	}
	return d.String()
}

// AddClient adds a WireGuard client. It waits until the client has its addresses.
func (c *Client) AddClient(ctx context.Context, req ClientRequest) (ClientConfig, error) {
	form := url.Values{
		"name": {req.Name}, "public-key": {base64.StdEncoding.EncodeToString(req.PublicKey[:])},
		"exit": {strconv.FormatBool(req.Exit)}, "expires": {formatLifetime(req.Lifetime)},
	}
	if req.Subnet.IsValid() {
		form.Set("subnet", req.Subnet.String())
	}
	for _, route := range req.Routes {
		form.Add("route", route.String())
	}
	reply, err := decode[clientReply](c.post(ctx, "/client", form))
	copy(reply.ClientConfig.HostKey[:], reply.HostKey)
	return reply.ClientConfig, err
}

// RemoveClient removes a WireGuard client.
func (c *Client) RemoveClient(ctx context.Context, name string) error {
	return errorOf(c.do(ctx, http.MethodDelete, "/client", url.Values{"name": {name}}))
}

// DisableClient cuts a WireGuard client off until EnableClient.
func (c *Client) DisableClient(ctx context.Context, name string) error {
	return errorOf(c.post(ctx, "/client/disable", url.Values{"name": {name}}))
}

// EnableClient admits a WireGuard client again. A non-nil lifetime replaces its expiry; zero means never.
func (c *Client) EnableClient(ctx context.Context, name string, lifetime *time.Duration) error {
	form := url.Values{"name": {name}}
	if lifetime != nil {
		form.Set("expires", formatLifetime(*lifetime))
	}
	return errorOf(c.post(ctx, "/client/enable", form))
}

// ListClients fetches all WireGuard clients, sorted by name. Without an error the list is not nil.
func (c *Client) ListClients(ctx context.Context) ([]ClientStatus, error) {
	return decode[[]ClientStatus](c.get(ctx, "/client"))
}
