package api

import (
	"context"
	"net/http"
	"net/url"
)

// Members controls which hosts may be in the network. Hosts are given by name or nickname.
type Members interface {
	// Expel makes all hosts refuse a host, and returns its name.
	Expel(ctx context.Context, peer string) (string, error)
	// Admit accepts a host that was expelled, or reinstalled with a new key, and returns its name.
	Admit(ctx context.Context, peer string) (string, error)
}

func (s *Server) addMemberRoutes(mux *http.ServeMux) {
	if s.backends.Members == nil {
		return
	}
	mux.HandleFunc("POST /expel", decideOn(s.backends.Members.Expel))
	mux.HandleFunc("POST /admit", decideOn(s.backends.Members.Admit))
}

func decideOn(decide func(context.Context, string) (string, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		who := r.PostForm.Get("peer")
		if who == "" {
			http.Error(w, "peer is missing", http.StatusBadRequest)
			return
		}
		name, err := decide(r.Context(), who)
		if err != nil {
			fail(w, err)
			return
		}
		writeText(w, name)
	}
}

// Expel makes the network refuse a host, and returns its name.
func (c *Client) Expel(ctx context.Context, peer string) (string, error) {
	return c.post(ctx, "/expel", url.Values{"peer": {peer}})
}

// Admit accepts a host again, and returns its name.
func (c *Client) Admit(ctx context.Context, peer string) (string, error) {
	return c.post(ctx, "/admit", url.Values{"peer": {peer}})
}
