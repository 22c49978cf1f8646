package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/netip"
)

// Hooks takes what OCI hooks tell.
type Hooks interface {
	// Hook attaches a container that is being made, if it is to be, or clears up after one that ended. It returns when
	// that is done: the runtime waits.
	Hook(ctx context.Context, req HookRequest) (HookReply, error)
	// Remembered is what is known of a container that was attached before.
	Remembered(id string) HookMemory
	// HookFailed notes what a hook has to say that its engine does not show.
	HookFailed(trouble HookTrouble)
}

// HookMemory is what the daemon knows of a container by its record.
type HookMemory struct {
	Known  bool
	Name   string
	Labels map[string]string
}

// HookTrouble is why a container does not start, or starts without the network.
type HookTrouble struct {
	ID, Name string
	Text     string
}

// HookReply says what the hook is to write, which it does itself: rootless engines have mounts of their own.
type HookReply struct {
	NameServer string       // an address for the container's resolv.conf, "" = that stays as it is
	Domain     string       // to search
	Addresses  []netip.Addr `json:",omitempty"` // for its host name in /etc/hosts; none: that stays as it is
}

// HookRequest is what a hook knows: the runtime's state, the bundle's config.json, and what only the engine has.
type HookRequest struct {
	State  json.RawMessage
	Config json.RawMessage
	Engine string
	Name   string
	Labels map[string]string
	All    bool // containers that ask for nothing are attached too
}

func (s *Server) addHookRoutes(mux *http.ServeMux) {
	b := s.backends.Hooks
	if b == nil {
		return
	}
	mux.HandleFunc("POST /hook", jsonRoute(b.Hook))
	mux.HandleFunc("GET /hook/{id}", func(w http.ResponseWriter, r *http.Request) {
		answerJSON(w, b.Remembered(r.PathValue("id")), nil)
	})
	mux.HandleFunc("POST /hook/trouble", func(w http.ResponseWriter, r *http.Request) {
		var trouble HookTrouble
		if err := json.NewDecoder(r.Body).Decode(&trouble); err != nil {
			fail(w, BadRequest("error: the hook's trouble is no JSON: "+err.Error()))
			return
		}
		b.HookFailed(trouble)
	})
}
