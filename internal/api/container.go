package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/netip"
)

// Hooks handles the requests of OCI hooks.
type Hooks interface {
	// Hook attaches a new container if it should be attached, or cleans up after one that exited. The container runtime waits until Hook
	// returns.
	Hook(ctx context.Context, req HookRequest) (HookReply, error)
	// Remembered returns the record of a container that was attached before.
	Remembered(id string) HookMemory
	// HookFailed logs a hook's error that its engine does not show.
	HookFailed(trouble HookTrouble)
}

// HookMemory is the daemon's record of a container.
type HookMemory struct {
	Known  bool
	Name   string
	Labels map[string]string
}

// HookTrouble explains why a container failed to start, or started without the network.
type HookTrouble struct {
	ID, Name string
	Text     string
}

// HookReply lists the changes to the container's files. The hook writes them itself, because rootless engines have their own mounts.
type HookReply struct {
	NameServer string       // for the container's resolv.conf; "" leaves the file unchanged
	Domain     string       // search domain
	Addresses  []netip.Addr `json:",omitempty"` // for its host name in /etc/hosts; empty leaves the file unchanged
}

// HookRequest is a hook's input: the runtime's state, the bundle's config.json, and details from the engine.
type HookRequest struct {
	State  json.RawMessage
	Config json.RawMessage
	Engine string
	Name   string
	Labels map[string]string
	All    bool // also attach containers that request nothing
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
