package api

import (
	"context"
	"fmt"
	"net/http"
	"strings"
)

// Secrets changes the passwords of a running daemon.
type Secrets interface {
	// AddPassword accepts another password. The daemon tries it last when it dials.
	AddPassword(ctx context.Context, password string) error
	// RetirePassword stops accepting a password, given as itself or by its ID. It warns about peers that this locks out.
	RetirePassword(ctx context.Context, which string) (warnings []string, err error)
	// FollowPasswords adds the passwords of an externally managed list. With only, it retires all others once every reachable peer accepts
	// one from the list. It returns the peers that do not yet.
	FollowPasswords(ctx context.Context, list []string, only bool) (waiting []string, err error)
	// Refusals returns a warning for each target that refuses the passwords. nil means all targets. It waits up to two seconds for their
	// answers.
	Refusals(ctx context.Context, targets []string) []string
	Passwords() []Password
	// LaunchWarnings returns the warnings for launch: targets that refuse the passwords or are unreachable, targets of an earlier run if
	// there are none now, and a network that strangers can join. It waits like Refusals.
	LaunchWarnings(ctx context.Context) []string
}

// Password describes a password without revealing it.
type Password struct {
	ID       string // 16 hex digits, the same on all peers
	Accepted int    // reachable peers that accept it, including this one
	Peers    int    // reachable peers, including this one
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
		answerText(w, strings.Join(waiting, "\n"), err)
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

// renderPasswords returns the output of `weave password list`.
func renderPasswords(all []Password) string {
	var b strings.Builder
	for _, p := range all {
		fmt.Fprintf(&b, "%s accepted by %d of %d peers\n", p.ID, p.Accepted, p.Peers)
	}
	return b.String()
}
