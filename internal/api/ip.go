package api

import (
	"context"
	"net/http"
	"net/netip"
	"strings"
)

// Anonymous is the ID for holders without one. Each such holder is stored under its address.
const Anonymous = "_"

// Holders assigns addresses to IDs. An ID is any text, usually a container ID. All methods except Lookup may block until the context ends,
// and then return an error without any effect.
type Holders interface {
	// Allocate returns an address in subnet, or in the default subnet if subnet is invalid. The same ID gets the same address again.
	Allocate(ctx context.Context, id string, subnet netip.Prefix) (netip.Prefix, error)
	// Claim assigns a specific address. With assume, it succeeds at once if the address's owner is unreachable.
	Claim(ctx context.Context, id string, cidr netip.Prefix, assume bool) error
	// Lookup returns the addresses of id, limited to subnet if that is valid.
	Lookup(ctx context.Context, id string, subnet netip.Prefix) ([]netip.Prefix, error)
	// Free releases addr, or all addresses of id if addr is invalid.
	Free(ctx context.Context, id string, addr netip.Addr) error
}

// Space manages the division of the address range among peers.
type Space interface {
	// Owned lists all addresses in use on this host.
	Owned(ctx context.Context) ([]OwnedAddresses, error)
	// Prime waits until the peers have divided the range.
	Prime(ctx context.Context) error
	// Settle performs a RemovePeer, HandOver or Repair, and returns the text to print.
	Settle(ctx context.Context, what any) (string, error)
	// Waiting returns the reasons why requests are waiting, and the default subnet.
	Waiting() (reasons []string, defaultSubnet netip.Prefix)
}

// Requests for Space.Settle.
type (
	// RemovePeer takes over the space of a dead peer, by name or nickname.
	RemovePeer struct{ Peer string }
	// HandOver gives all of this peer's space to another peer.
	HandOver struct{}
	// Repair resolves address conflicts.
	Repair struct{}
)

// OwnedAddresses lists the addresses of one ID.
type OwnedAddresses struct {
	ContainerID string   `json:"containerid"`
	Addrs       []string `json:"addrs"`
}

// badIP returns the error for a malformed address. Its text is Weave Net's.
func badIP(err error) error { return BadRequest("unable to parse ip addr: " + err.Error()) }

// onSubnet returns a handler for routes with {id} and, optionally, {ip}/{len}. Without these, do gets an invalid prefix.
func onSubnet(do func(r *http.Request, id string, p netip.Prefix) (response, error)) handler {
	return func(r *http.Request) (response, error) {
		p, err := netip.ParsePrefix(r.PathValue("ip") + "/" + r.PathValue("len"))
		if err != nil && r.PathValue("ip") != "" {
			return response{}, badIP(err)
		}
		return do(r, r.PathValue("id"), p)
	}
}

func (s *Server) addHolderRoutes(mux router) {
	b := s.backends.Holders
	allocate := onSubnet(func(r *http.Request, id string, subnet netip.Prefix) (response, error) {
		got, err := b.Allocate(r.Context(), id, subnet)
		return asText(got.String()), err
	})
	lookup := onSubnet(func(r *http.Request, id string, subnet netip.Prefix) (response, error) {
		all, err := b.Lookup(r.Context(), id, subnet)
		return asText(strings.Join(Texts(all), " ")), err
	})
	claim := onSubnet(func(r *http.Request, id string, cidr netip.Prefix) (response, error) {
		return noContent, b.Claim(r.Context(), id, cidr, r.Form.Get("noErrorOnUnknown") == "true")
	})
	free := func(r *http.Request) (response, error) {
		addr, err := netip.ParseAddr(r.PathValue("ip"))
		if err != nil && r.PathValue("ip") != "" {
			return response{}, badIP(err)
		}
		return noContent, b.Free(r.Context(), r.PathValue("id"), addr)
	}
	mux.Handle("POST /ip/{id}", allocate)
	mux.Handle("POST /ip/{id}/{ip}/{len}", allocate)
	mux.Handle("GET /ip/{id}", lookup)
	mux.Handle("GET /ip/{id}/{ip}/{len}", lookup)
	mux.Handle("PUT /ip/{id}/{ip}/{len}", claim)
	mux.Handle("DELETE /ip/{id}/{ip}", free)
	mux.Handle("DELETE /ip/{id}", free)
}

func (s *Server) addSpaceRoutes(mux router) {
	b := s.backends.Space
	mux.Handle("GET /ip", func(r *http.Request) (response, error) {
		owned, err := b.Owned(r.Context())
		return asJSON(map[string]any{"owned": append([]OwnedAddresses{}, owned...)}, ""), err // never null
	})
	mux.Handle("GET /ring", func(r *http.Request) (response, error) { return response{}, b.Prime(r.Context()) })
	mux.Handle("GET /ipinfo/defaultsubnet", textRoute(func() string {
		_, subnet := b.Waiting()
		return subnet.String()
	}))
	mux.Handle("GET /ipinfo/tracker", textRoute(func() string { return "\n" }))
	mux.Handle("GET /ipinfo/waiting", textRoute(func() string {
		reasons, _ := b.Waiting()
		return lines(reasons)
	}))
	mux.Handle("POST /ipinfo/repair", func(r *http.Request) (response, error) {
		text, err := b.Settle(r.Context(), Repair{})
		return asText(text), err
	})
	mux.Handle("DELETE /peer/{peer}", func(r *http.Request) (response, error) {
		text, err := b.Settle(r.Context(), RemovePeer{r.PathValue("peer")})
		return asText(text), err
	})
}

// handOver serves the first request of a reset, which must succeed without an allocator too.
func (s *Server) handOver(r *http.Request) (response, error) {
	if s.backends.Space == nil {
		return noContent, nil
	}
	return noContent, errorOf(s.backends.Space.Settle(r.Context(), HandOver{}))
}
