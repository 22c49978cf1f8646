package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"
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
		answerText(w, name, err)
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

func (s *Server) addInviteRoutes(mux *http.ServeMux) {
	if s.backends.Inviter == nil {
		return
	}
	mux.HandleFunc("POST /invite", s.invite)
	mux.HandleFunc("DELETE /invite", func(w http.ResponseWriter, _ *http.Request) {
		if err := s.backends.Inviter.CancelInvitations(); err != nil {
			fail(w, err)
		}
	})
}

func (s *Server) invite(w http.ResponseWriter, r *http.Request) {
	var many time.Duration
	if text := r.PostForm.Get("for"); text != "" {
		var err error
		if many, err = time.ParseDuration(text); err != nil || many < time.Second || many > MaxInvitation {
			http.Error(w, fmt.Sprintf("invalid time %q, should be 1s to %gh, such as 30m", text, MaxInvitation.Hours()), http.StatusBadRequest)
			return
		}
	}
	for _, address := range r.PostForm["address"] {
		if _, _, err := ParseTarget(address); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
	}
	invitation, err := s.backends.Inviter.Invite(r.Context(), r.PostForm["address"], many)
	answerText(w, invitation, err)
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
