package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// Members controls which hosts may be in the network. Hosts are given by name or nickname.
type Members interface {
	// Expel makes all hosts refuse a host, and returns its name.
	Expel(ctx context.Context, peer string) (string, error)
	// Admit accepts a host that was expelled, or reinstalled with a new key, and returns its name.
	Admit(ctx context.Context, peer string) (string, error)
}

func (s *Server) addMemberRoutes(mux router) {
	mux.Handle("POST /expel", decideOn(s.backends.Members.Expel))
	mux.Handle("POST /admit", decideOn(s.backends.Members.Admit))
}

func decideOn(decide func(context.Context, string) (string, error)) handler {
	return func(r *http.Request) (response, error) {
		who := r.PostForm.Get("peer")
		if who == "" {
			return response{}, BadRequest("peer is missing")
		}
		name, err := decide(r.Context(), who)
		return asText(name), err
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

// MaxInvitation is the maximum lifetime of a multi-use invitation.
const MaxInvitation = 30 * 24 * time.Hour

// Inviter admits hosts that do not know the network's password.
type Inviter interface {
	// Invite creates an invitation for one host or, if many is not zero, for any number of hosts during that time. A network without a
	// password gets one. New hosts dial addresses; if it is empty, the daemon chooses them.
	Invite(ctx context.Context, addresses []string, many time.Duration) (string, error)
	// CancelInvitations withdraws all open invitations.
	CancelInvitations() error
}

func (s *Server) addInviteRoutes(mux router) {
	mux.Handle("POST /invite", s.invite)
	mux.Handle("DELETE /invite", func(*http.Request) (response, error) { return response{}, s.backends.Inviter.CancelInvitations() })
}

func (s *Server) invite(r *http.Request) (_ response, err error) {
	var many time.Duration
	if text := r.PostForm.Get("for"); text != "" {
		if many, err = time.ParseDuration(text); err != nil || many < time.Second || many > MaxInvitation {
			return response{}, BadRequest(fmt.Sprintf("invalid time %q, should be 1s to %gh, such as 30m", text, MaxInvitation.Hours()))
		}
	}
	for _, address := range r.PostForm["address"] {
		if _, _, err := ParseTarget(address); err != nil {
			return response{}, BadRequest(err.Error())
		}
	}
	invitation, err := s.backends.Inviter.Invite(r.Context(), r.PostForm["address"], many)
	return asText(invitation), err
}

// Invite returns an invitation for one host or, if many is a duration, for all hosts that join within it.
func (c *Client) Invite(ctx context.Context, addresses []string, many string) (string, error) {
	form := url.Values{"address": addresses}
	if many != "" {
		form.Set("for", many)
	}
	return c.post(ctx, "/invite", form)
}

// CancelInvitations withdraws all invitations of the host.
func (c *Client) CancelInvitations(ctx context.Context) error {
	return errorOf(c.do(ctx, http.MethodDelete, "/invite", nil))
}

// Secrets changes the passwords of a running daemon.
type Secrets interface {
	// AddPassword accepts another password. The daemon tries it last when it dials.
	AddPassword(ctx context.Context, password string) error
	// RetirePassword stops accepting a password, given as itself or by its ID. It warns about peers that this locks out.
	RetirePassword(ctx context.Context, which string) (warnings []string, err error)
	// FollowPasswords adds the passwords among the lines of an externally managed file. With only, it retires all others once every
	// reachable peer accepts one from the list. It returns the peers that do not yet.
	FollowPasswords(ctx context.Context, list []string, only bool) (waiting []string, err error)
	// TargetWarnings returns a warning for each target that refuses the passwords, does not answer, or has no port and leads to another
	// user's daemon. nil means all targets. It waits up to two seconds for their answers.
	TargetWarnings(ctx context.Context, targets []string) []string
	Passwords() []Password
	// LaunchWarnings returns the warnings for launch: the TargetWarnings, targets of an earlier run if
	// there are none now, passwords that may be mistakes, and a network that strangers can join. It waits like TargetWarnings.
	LaunchWarnings(ctx context.Context) []string
}

// Password describes a password without revealing it.
type Password struct {
	ID       string // 16 hex digits, the same on all peers
	Accepted int    // reachable peers that accept it, including this one
	Peers    int    // reachable peers, including this one
}

func (s *Server) addPasswordRoutes(mux router) {
	b := s.backends.Secrets
	mux.Handle("GET /password", textRoute(func() string { return renderPasswords(b.Passwords()) }))
	mux.Handle("POST /password/add", passwordRoute(func(ctx context.Context, password string) ([]string, error) {
		return nil, b.AddPassword(ctx, password)
	}))
	mux.Handle("POST /password/retire", passwordRoute(b.RetirePassword))
	mux.Handle("POST /password/follow", func(r *http.Request) (response, error) {
		waiting, err := b.FollowPasswords(r.Context(), r.PostForm["password"], r.PostForm.Has("only"))
		return asText(strings.Join(waiting, "\n")), err
	})
	mux.Handle("GET /password/refusals", func(r *http.Request) (response, error) {
		return response{warnings: b.LaunchWarnings(r.Context())}, nil
	})
}

func passwordRoute(change func(context.Context, string) ([]string, error)) handler {
	return func(r *http.Request) (response, error) {
		password := r.PostForm.Get("password")
		if password == "" || strings.ContainsAny(password, "\r\n") {
			return response{}, BadRequest("a password is needed, on one line")
		}
		warnings, err := change(r.Context(), password)
		return response{warnings: warnings}, err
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
