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

// addSpaceRoutes adds the routes for address allocation, if that is enabled.
func (s *Server) addSpaceRoutes(mux *http.ServeMux) {
	if s.backends.Holders != nil {
		mux.HandleFunc("POST /ip/{id}", s.ipAllocate)
		mux.HandleFunc("POST /ip/{id}/{ip}/{len}", s.ipAllocate)
		mux.HandleFunc("GET /ip/{id}", s.ipLookup)
		mux.HandleFunc("GET /ip/{id}/{ip}/{len}", s.ipLookup)
		mux.HandleFunc("PUT /ip/{id}/{ip}/{len}", s.ipClaim)
		mux.HandleFunc("DELETE /ip/{id}/{ip}", s.ipFree)
		mux.HandleFunc("DELETE /ip/{id}", s.ipFree)
	}
	if s.backends.Space == nil {
		// A reset starts with a handover, which must succeed without an allocator too.
		mux.HandleFunc("DELETE /peer", noContent)
		return
	}
	mux.HandleFunc("GET /ip", s.ipList)
	mux.HandleFunc("GET /ring", func(w http.ResponseWriter, r *http.Request) {
		if err := s.backends.Space.Prime(r.Context()); err != nil {
			fail(w, err)
		}
	})
	mux.HandleFunc("GET /ipinfo/defaultsubnet", func(w http.ResponseWriter, _ *http.Request) {
		_, subnet := s.backends.Space.Waiting()
		writeText(w, subnet.String())
	})
	mux.HandleFunc("GET /ipinfo/tracker", func(w http.ResponseWriter, _ *http.Request) { writeText(w, "\n") })
	mux.HandleFunc("GET /ipinfo/waiting", func(w http.ResponseWriter, _ *http.Request) {
		reasons, _ := s.backends.Space.Waiting()
		writeText(w, strings.Join(append(reasons, ""), "\n"))
	})
	mux.HandleFunc("POST /ipinfo/repair", s.settle(func(*http.Request) any { return Repair{} }))
	mux.HandleFunc("DELETE /peer/{peer}", s.settle(func(r *http.Request) any { return RemovePeer{r.PathValue("peer")} }))
	mux.HandleFunc("DELETE /peer", func(w http.ResponseWriter, r *http.Request) {
		if _, err := s.backends.Space.Settle(r.Context(), HandOver{}); err != nil {
			fail(w, err)
			return
		}
		noContent(w, r)
	})
}

func (s *Server) settle(what func(*http.Request) any) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		text, err := s.backends.Space.Settle(r.Context(), what(r))
		answerText(w, text, err)
	}
}

// pathPrefix parses {ip}/{len}. It returns an invalid prefix if the route has neither.
func pathPrefix(r *http.Request) (netip.Prefix, error) {
	ip, length := r.PathValue("ip"), r.PathValue("len")
	if ip == "" && length == "" {
		return netip.Prefix{}, nil
	}
	prefix, err := netip.ParsePrefix(ip + "/" + length)
	if err != nil {
		return prefix, BadRequest("unable to parse ip addr: " + err.Error())
	}
	return prefix, nil
}

func (s *Server) ipAllocate(w http.ResponseWriter, r *http.Request) {
	subnet, err := pathPrefix(r)
	if err != nil {
		fail(w, err)
		return
	}
	got, err := s.backends.Holders.Allocate(r.Context(), r.PathValue("id"), subnet)
	answerText(w, got.String(), err)
}

func (s *Server) ipLookup(w http.ResponseWriter, r *http.Request) {
	subnet, err := pathPrefix(r)
	if err != nil {
		fail(w, err)
		return
	}
	all, err := s.backends.Holders.Lookup(r.Context(), r.PathValue("id"), subnet)
	if err != nil {
		fail(w, err)
		return
	}
	text := make([]string, len(all))
	for i, p := range all {
		text[i] = p.String()
	}
	writeText(w, strings.Join(text, " "))
}

func (s *Server) ipClaim(w http.ResponseWriter, r *http.Request) {
	cidr, err := pathPrefix(r)
	if err == nil {
		err = s.backends.Holders.Claim(r.Context(), r.PathValue("id"), cidr, r.Form.Get("noErrorOnUnknown") == "true")
	}
	answerDone(w, nil, err)
}

func (s *Server) ipFree(w http.ResponseWriter, r *http.Request) {
	var addr netip.Addr
	if text := r.PathValue("ip"); text != "" {
		var err error
		if addr, err = netip.ParseAddr(text); err != nil {
			fail(w, BadRequest("unable to parse ip addr: "+err.Error()))
			return
		}
	}
	answerDone(w, nil, s.backends.Holders.Free(r.Context(), r.PathValue("id"), addr))
}

func (s *Server) ipList(w http.ResponseWriter, r *http.Request) {
	owned, err := s.backends.Space.Owned(r.Context())
	if err != nil {
		fail(w, err)
		return
	}
	if owned == nil {
		owned = []OwnedAddresses{}
	}
	answerList(w, map[string]any{"owned": owned})
}
