package api

import (
	"context"
	"fmt"
	"net/http"
	"strings"
)

// Secrets changes the passwords that the daemon accepts while it runs.
type Secrets interface {
	// AddPassword accepts one more, behind those it dials with.
	AddPassword(ctx context.Context, password string) error
	// RetirePassword accepts one no longer; it is named by itself or by its ID. It warns of peers that are lost by it.
	RetirePassword(ctx context.Context, which string) (warnings []string, err error)
	// FollowPasswords accepts the passwords of a list that is kept elsewhere, beside those that are accepted; with only instead of them, once
	// all reachable peers accept one of the list. It names those that do not yet.
	FollowPasswords(ctx context.Context, list []string, only bool) (waiting []string, err error)
	// Refusals says, for the user, which of the targets refuse the passwords; nil stands for all that are dialled. It waits
	// until each has answered, but no longer than two seconds.
	Refusals(ctx context.Context, targets []string) []string
	Passwords() []Password
	// LaunchWarnings returns what launch warns of: targets that refuse the passwords or cannot be reached, targets of an earlier run if
	// there are none now, and a network that strangers can join. It waits as Refusals does.
	LaunchWarnings(ctx context.Context) []string
}

// Password is what may be told of one.
type Password struct {
	ID       string // 16 hex digits, the same on all peers
	Accepted int    // reachable peers that accept it, the own included
	Peers    int    // reachable peers, the own included
}

func (s *Server) addPasswordRoutes(mux *http.ServeMux) {
	mux.HandleFunc("GET /password", func(w http.ResponseWriter, _ *http.Request) {
		writeText(w, renderPasswords(s.backends.Secrets.Passwords()))
	})
	mux.HandleFunc("POST /password/add", s.password(func(ctx context.Context, password string) ([]string, error) {
		return nil, s.backends.Secrets.AddPassword(ctx, password)
	}))
	mux.HandleFunc("POST /password/retire", s.password(s.backends.Secrets.RetirePassword))
	mux.HandleFunc("POST /password/follow", func(w http.ResponseWriter, r *http.Request) {
		waiting, err := s.backends.Secrets.FollowPasswords(r.Context(), r.PostForm["password"], r.PostForm.Has("only"))
		if err != nil {
			fail(w, err)
			return
		}
		writeText(w, strings.Join(waiting, "\n"))
	})
	mux.HandleFunc("GET /password/refusals", func(w http.ResponseWriter, r *http.Request) {
		warn(w, s.backends.Secrets.LaunchWarnings(r.Context()))
	})
}

func (s *Server) password(change func(context.Context, string) ([]string, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		password := r.PostForm.Get("password")
		if password == "" || strings.ContainsAny(password, "\r\n") {
			http.Error(w, "a password is needed, on one line", http.StatusBadRequest)
			return
		}
		warnings, err := change(r.Context(), password)
		if err != nil {
			fail(w, err)
			return
		}
		warn(w, warnings)
	}
}

// renderPasswords makes the text of `weave password list`.
func renderPasswords(all []Password) string {
	var b strings.Builder
	for _, p := range all {
		fmt.Fprintf(&b, "%s accepted by %d of %d peers\n", p.ID, p.Accepted, p.Peers)
	}
	return b.String()
}
