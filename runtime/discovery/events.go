package discovery

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"time"

	"weave.example/weave/runtime"
)

const eventType = "container"

// An event says that a container has changed.
type event struct {
	*Container
	action string
}

// changes returns one event for each container that differs between two listings. It uses only the actions on which proxies reload.
func changes(was, now *Listing) (all []event) {
	for _, c := range was.Containers {
		if now.byID[c.ID] == nil {
			all = append(all, event{c, "die"})
		}
	}
	for _, c := range now.Containers {
		switch had := was.byID[c.ID]; {
		case had == nil || !sameRun(had, c):
			all = append(all, event{c, "start"})
		case had.Health == c.Health:
		case c.Health == runtime.Unchecked:
			all = append(all, event{c, "health_status: " + string(runtime.Healthy)})
		default:
			all = append(all, event{c, "health_status: " + c.check()})
		}
	}
	return all
}

// sameRun reports whether two descriptions of a container differ at most in its health.
func sameRun(a, b *Container) bool {
	return a.Name == b.Name && a.Image == b.Image && a.Started.Equal(b.Started) && maps.Equal(a.Labels, b.Labels) &&
		slices.Equal(a.Exposed, b.Exposed) && slices.EqualFunc(a.Interfaces, b.Interfaces, sameInterface)
}

func sameInterface(a, b Interface) bool {
	return a.Network.ID == b.Network.ID && a.MAC == b.MAC && a.IPv4 == b.IPv4 && a.IPv6 == b.IPv6
}

// events streams the changes. It begins with those since the last list on the same connection, because clients list before they subscribe.
func (s *Server) events(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	if query.Get("since") != "" || query.Get("until") != "" {
		refuse(w, http.StatusBadRequest, "weave's discovery keeps no past events; leave out since and until")
		return
	}
	wanted, err := parseFilters(query.Get("filters"), eventFilters)
	if err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	conn := connectionOf(r)
	known := conn.listed
	conn.listed = nil
	if known == nil {
		known = s.listing.Load()
	}
	stream := http.NewResponseController(w)
	out := json.NewEncoder(w)
	for {
		now := s.listing.Load()
		_ = stream.SetWriteDeadline(time.Now().Add(replyTimeout)) // the server's connections all have deadlines
		for _, e := range changes(known, now) {
			if wanted(e) && out.Encode(e.reply(time.Now())) != nil {
				return
			}
		}
		if stream.Flush() != nil {
			return
		}
		known = now
		select {
		case <-known.outdated:
		case <-conn.stopping.Done():
			return
		case <-r.Context().Done():
			return
		}
	}
}
