package fakeapi

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	s.asked = append(s.asked, r.Method+" "+r.URL.RequestURI())
	refuse := s.refuse
	s.mu.Unlock()
	where := parsePath(r.URL.Path)
	switch {
	case refuse != 0:
		status(w, refuse, "Refused", "the test refuses this")
	case where.resource == "":
		status(w, http.StatusNotFound, "NotFound", "the server could not find the requested resource")
	case r.Method == http.MethodGet && where.name == "" && r.URL.Query().Has("watch"):
		s.watch(w, r, where)
	case r.Method == http.MethodDelete:
		s.Delete(r.URL.Path)
	default:
		s.answer(w, r, where)
	}
}

func (s *Server) answer(w http.ResponseWriter, r *http.Request, where location) {
	s.mu.Lock()
	defer s.mu.Unlock()
	path := strings.TrimSuffix(r.URL.Path, "/")
	if r.Method != http.MethodGet && r.Method != http.MethodPatch {
		status(w, http.StatusMethodNotAllowed, "MethodNotAllowed", r.Method)
		return
	}
	if where.name == "" {
		limit, _ := strconv.Atoi(r.URL.Query().Get("limit"))
		begin, _ := strconv.Atoi(r.URL.Query().Get("continue"))
		reply(w, http.StatusOK, s.list(where, begin, limit))
		return
	}
	old, there := s.objects[path]
	if !there {
		status(w, http.StatusNotFound, "NotFound", fmt.Sprintf("%s %q not found", where.resource, where.name))
		return
	}
	if r.Method == http.MethodPatch {
		var body object
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			status(w, http.StatusBadRequest, "BadRequest", err.Error())
			return
		}
		meta, _ := body["metadata"].(object)
		if v, given := meta["resourceVersion"]; given && v != old["metadata"].(object)["resourceVersion"] {
			status(w, http.StatusConflict, "Conflict", "the object has been modified")
			return
		}
		s.put(path, merge(old, body))
	}
	reply(w, http.StatusOK, s.objects[path])
}

func status(w http.ResponseWriter, code int, reason, message string) {
	reply(w, code, object{"kind": "Status", "status": "Failure", "code": code, "reason": reason, "message": message})
}

func reply(w http.ResponseWriter, code int, o object) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(o)
}

// merge applies a JSON merge patch (RFC 7396). It modifies neither argument.
func merge(old, change object) object {
	out := object{}
	maps.Copy(out, old)
	for k, v := range change {
		sub, nested := v.(object)
		was, _ := out[k].(object)
		switch {
		case v == nil:
			delete(out, k)
		case nested:
			out[k] = merge(was, sub)
		default:
			out[k] = v
		}
	}
	return out
}

// watch streams the events after a version until the client disconnects, the timeout passes or Cut is called.
func (s *Server) watch(w http.ResponseWriter, r *http.Request, where location) {
	since, _ := strconv.Atoi(r.URL.Query().Get("resourceVersion"))
	seconds, _ := strconv.Atoi(r.URL.Query().Get("timeoutSeconds"))
	over := time.NewTimer(time.Duration(max(seconds, 1)) * time.Second)
	defer over.Stop()
	s.mu.Lock()
	cut := s.cut
	s.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	out, send := json.NewEncoder(w), http.NewResponseController(w)
	for first := true; ; first = false {
		s.mu.Lock()
		changed, pending, gone := s.changed, []event(nil), since < s.oldest
		for _, e := range s.events {
			if e.version > since && where.holds(e.path) {
				pending = append(pending, e)
			}
		}
		version := s.version
		s.mu.Unlock()
		if gone && first { // a real server also reports this as an event, with status 200
			_ = out.Encode(object{"type": "ERROR", "object": object{"kind": "Status", "code": http.StatusGone, "reason": "Expired", "message": "too old resource version"}})
			return
		}
		for _, e := range pending {
			_ = out.Encode(e)
		}
		if len(pending) == 0 && version > since && r.URL.Query().Get("allowWatchBookmarks") != "" {
			_ = out.Encode(object{"type": "BOOKMARK", "object": object{"metadata": object{"resourceVersion": fmt.Sprint(version)}}})
		}
		since = max(since, version)
		_ = send.Flush()
		select {
		case <-changed:
		case <-over.C:
			return
		case <-r.Context().Done():
			return
		case <-cut:
			_, _ = w.Write([]byte(`{"type":"MODIFIED","object":{"metadata":{"name":"half`))
			_ = send.Flush()
			panic(http.ErrAbortHandler)
		}
	}
}
